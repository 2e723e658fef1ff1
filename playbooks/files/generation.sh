# Generation of these scripts: 87
