# Generation of these scripts: 95
