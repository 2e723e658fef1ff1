# Generation of these scripts: 41
