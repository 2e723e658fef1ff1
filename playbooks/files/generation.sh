# Generation of these scripts: 35
