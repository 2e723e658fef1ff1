# Generation of these scripts: 98
