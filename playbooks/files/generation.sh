# Generation of these scripts: 66
