# Generation of these scripts: 47
