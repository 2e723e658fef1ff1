# Generation of these scripts: 36
