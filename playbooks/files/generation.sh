# Generation of these scripts: 103
