# Generation of these scripts: 45
