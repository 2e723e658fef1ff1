# Generation of these scripts: 58
