# Generation of these scripts: 75
