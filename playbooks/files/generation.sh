# Generation of these scripts: 65
