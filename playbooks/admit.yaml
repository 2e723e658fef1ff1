name: admit
about: Admit new nodes and networks at the ports of servers that a run does not otherwise change
stages:
  - id: admit
    title: Ports admit the new nodes and networks
    on: all
    steps: [firewall-admit, port-filter-admit]
