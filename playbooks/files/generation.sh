# Generation of these scripts: 57
