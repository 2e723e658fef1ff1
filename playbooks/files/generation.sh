# Generation of these scripts: 61
