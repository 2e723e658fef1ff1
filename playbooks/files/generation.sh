# Generation of these scripts: 92
