# Generation of these scripts: 38
