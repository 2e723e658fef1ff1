# Generation of these scripts: 34
