# Generation of these scripts: 46
