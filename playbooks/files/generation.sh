# Generation of these scripts: 63
