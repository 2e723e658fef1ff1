# Generation of these scripts: 70
