# Generation of these scripts: 67
