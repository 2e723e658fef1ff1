# Generation of these scripts: 60
