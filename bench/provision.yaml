# The Ansible baseline of bench/provision, configured by ansible.cfg in this directory. Provisions
# tests/lab/inventories/small.yaml with the same packages and files as mfsctl, using Ansible's
# dedicated modules. Tasks that depend on no other host run on all hosts in parallel.
- name: Packages and configuration
  hosts: all
  gather_facts: false
  vars:
    wanted:
      masters: [drbd-utils, fdisk, iputils-arping, keepalived, lvm2, moosefs-cgi, moosefs-cgiserv, moosefs-cli, moosefs-master, moosefs-metalogger, xfsprogs]
      chunkservers: [moosefs-chunkserver, xfsprogs]
      clients: [fuse3, moosefs-client]
  tasks:
    - name: Install without starting a daemon
      ansible.builtin.apt:
        name: "{{ wanted[group_names[0]] }}"
        install_recommends: false
        policy_rc_d: 101
        update_cache: true
        cache_valid_time: 86400
    - name: Put the node's files in place
      ansible.builtin.unarchive:
        src: "{{ files }}/{{ inventory_hostname }}.tar"
        dest: /
      notify: Read units
    - name: See whether it is a witness
      ansible.builtin.stat:
        path: /etc/systemd/system/mfs-witness.socket
      register: witness
    - name: Start the vote service
      ansible.builtin.systemd_service:
        name: mfs-witness.socket
        daemon_reload: true
        enabled: true
        state: started
      when: witness.stat.exists
  handlers:
    - name: Read units
      ansible.builtin.systemd_service:
        daemon_reload: true

- name: Chunkservers
  hosts: chunkservers
  gather_facts: false
  tasks:
    - name: Read the label that /etc/fstab has
      ansible.builtin.command: sed -n 's/^LABEL=\([^ ]*\) \/mnt\/mfs1 .*/\1/p' /etc/fstab
      register: label
      changed_when: false
    - name: Make the file system
      community.general.filesystem:
        fstype: xfs
        dev: /dev/ubdb
        opts: "-L {{ label.stdout }}"
    - name: Mount it
      ansible.posix.mount:
        path: /mnt/mfs1
        src: "LABEL={{ label.stdout }}"
        fstype: xfs
        opts: noatime,nodev,nosuid,noexec,nofail
        state: mounted
    - name: Give it to mfs
      ansible.builtin.file:
        path: /mnt/mfs1
        owner: mfs
        group: mfs
    - name: Start the chunkserver
      ansible.builtin.systemd_service:
        name: moosefs-chunkserver
        enabled: true
        state: started

- name: Replicated volume
  hosts: masters
  gather_facts: false
  tasks:
    - name: Make a partition
      ansible.builtin.shell: echo 'type=E6D6D379-F507-44C2-A23C-238F2A3DF928' | sfdisk -q --label gpt /dev/ubdb
      args:
        creates: /dev/ubdb1
    - name: Make the volume group
      community.general.lvg:
        vg: vgdrbr
        pvs: /dev/ubdb1
    - name: Make the logical volume
      community.general.lvol:
        vg: vgdrbr
        lv: mfs
        size: 512m
    - name: Load DRBD
      community.general.modprobe:
        name: drbd
    - name: Make DRBD's metadata and bring the resource up
      ansible.builtin.shell: drbdadm create-md mfs && drbdadm up mfs
      args:
        creates: /dev/drbd0
    - name: Wait until both are connected
      ansible.builtin.command: drbdadm cstate mfs
      register: connection
      until: connection.stdout == "Connected"
      delay: 1
      retries: 60
      changed_when: false
    - name: Make the directory to mount it at
      ansible.builtin.file:
        path: /data/drbd
        state: directory
        mode: "0755"

- name: Active master
  hosts: m1
  gather_facts: false
  tasks:
    - name: Become the source of the first synchronisation
      ansible.builtin.command: drbdadm primary --force mfs
      changed_when: true
    - name: Make the file system
      community.general.filesystem:
        fstype: xfs
        dev: /dev/drbd0
        opts: -K -L mfs-metadata
    - name: Mount it
      ansible.posix.mount:
        path: /data/drbd
        src: /dev/drbd0
        fstype: xfs
        opts: noatime,nodev,nosuid,noexec
        state: ephemeral
    - name: Make the first metadata
      ansible.builtin.script:
        cmd: ../playbooks/files/mfs-first-metadata.sh /data/drbd /data/drbd/mfs /etc/mfs/mfsmaster.cfg 24CD
        creates: /data/drbd/mfs/metadata.mfs

- name: Takeover, the active master first
  hosts: masters
  gather_facts: false
  serial: 1
  tasks:
    - name: Have DRBD come up by its new units
      ansible.builtin.systemd_service:
        name: drbd.service
        enabled: false
    - name: Start DRBD's units, the agent and the worker
      ansible.builtin.systemd_service:
        name: "{{ item }}"
        enabled: true
        state: started
      loop: [drbd-lvchange@dev-vgdrbr-mfs.service, drbd@mfs.target, mfs-ha-agent, mfs-ha]
    - name: Wait until the active master is healthy
      ansible.builtin.wait_for:
        path: /run/mfs-ha/health
        search_regex: ^0
        sleep: 1
      when: inventory_hostname == "m1"
    - name: Start keepalived
      ansible.builtin.systemd_service:
        name: keepalived
        enabled: true
        state: started
    - name: Wait until the master serves
      ansible.builtin.command: mfs-ha wait-serving 300
      changed_when: false

- name: Clients
  hosts: clients
  gather_facts: false
  tasks:
    - name: Load FUSE
      community.general.modprobe:
        name: fuse
    - name: Make the directory to mount at
      ansible.builtin.file:
        path: /mnt/mfs
        state: directory
        mode: "0755"
    - name: Mount
      ansible.builtin.command: mount /mnt/mfs
      changed_when: true

- name: Monitor and metaloggers, and the end of the first synchronisation
  hosts: masters
  gather_facts: false
  tasks:
    - name: Start them
      ansible.builtin.systemd_service:
        name: "{{ item }}"
        enabled: true
        state: started
      loop: [moosefs-cgiserv, moosefs-metalogger]
    - name: Wait for the copy of the metadata
      ansible.builtin.wait_for:
        path: /var/lib/mfs/metadata_ml.mfs.back
        sleep: 1
    - name: Wait until the standby has all data and is healthy
      ansible.builtin.wait_for:
        path: /run/mfs-ha/health
        search_regex: ^0
        sleep: 1
        timeout: 3600
