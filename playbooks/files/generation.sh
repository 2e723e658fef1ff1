# Generation of these scripts: 50
