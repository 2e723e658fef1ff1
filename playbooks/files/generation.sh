# Generation of these scripts: 56
