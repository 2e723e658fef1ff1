# Generation of these scripts: 44
