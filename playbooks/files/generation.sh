# Generation of these scripts: 74
