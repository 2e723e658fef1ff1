# Generation of these scripts: 100
