# Generation of these scripts: 42
