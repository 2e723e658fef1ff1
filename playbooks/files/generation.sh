# Generation of these scripts: 76
