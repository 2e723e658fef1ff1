# Generation of these scripts: 59
