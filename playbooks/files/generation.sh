# Generation of these scripts: 64
