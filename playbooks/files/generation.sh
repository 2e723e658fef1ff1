# Generation of these scripts: 37
