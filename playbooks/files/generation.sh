# Generation of these scripts: 91
