# Generation of these scripts: 62
