# Generation of these scripts: 102
