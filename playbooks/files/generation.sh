# Generation of these scripts: 43
