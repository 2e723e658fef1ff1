# Generation of these scripts: 99
