# Generation of these scripts: 49
