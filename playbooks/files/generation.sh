# Generation of these scripts: 73
