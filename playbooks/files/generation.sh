# Generation of these scripts: 69
