# Generation of these scripts: 40
