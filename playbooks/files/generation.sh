# Generation of these scripts: 93
