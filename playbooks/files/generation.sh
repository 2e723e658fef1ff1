# Generation of these scripts: 71
