# Generation of these scripts: 94
