# Generation of these scripts: 72
