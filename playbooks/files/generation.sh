# Generation of these scripts: 101
