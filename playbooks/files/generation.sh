# Generation of these scripts: 48
