# Generation of these scripts: 51
