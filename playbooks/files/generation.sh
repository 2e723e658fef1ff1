# Generation of these scripts: 88
