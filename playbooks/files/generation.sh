# Generation of these scripts: 90
