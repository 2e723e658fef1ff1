# Generation of these scripts: 39
