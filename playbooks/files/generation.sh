# Generation of these scripts: 89
