# Written by mfsctl, the same on both masters. Holds a secret: 0600.
resource {{ resource }} {
    device {{ device }}{% if nine %} minor {{ minor }}{% endif %};
    meta-disk internal;
{% if nine %}
    options {
        auto-promote no;
        # The witnesses decide on a promotion, so waiting for a lost peer would only delay it.
        auto-promote-timeout 0;
    }
{% else %}
    disk {
        fencing resource-and-stonith;
    }
{% endif %}
    net {
        cram-hmac-alg {{ cram_hmac_alg }};
        shared-secret "{{ secret }}";
{% if timers %}
        # Derived from ha.tolerated_silence (timeouts in tenths of a second).
        ping-timeout {{ timers.ping_timeout }};
        timeout {{ timers.timeout }};
        ko-count {{ timers.ko_count }};
        socket-check-timeout {{ timers.socket_check_timeout }};
{% endif %}
{% if nine %}
        fencing resource-and-stonith;
{% endif %}
    }
    # A node that has lost its peer continues only with a quorum of the witnesses.
    handlers {
        fence-peer "/usr/local/sbin/mfs-ha fence";
        unfence-peer "/usr/local/sbin/mfs-ha unfence";
        # These handlers only raise alerts.
        split-brain "/usr/local/sbin/mfs-ha drbd-event split-brain";
        pri-lost-after-sb "/usr/local/sbin/mfs-ha drbd-event pri-lost-after-sb";
        pri-on-incon-degr "/usr/local/sbin/mfs-ha drbd-event pri-on-incon-degr";
    }
{% for host in hosts %}
    on {{ host.name }} {
{% if nine %}
        node-id {{ host.node_id }};
{% endif %}
        disk {{ host.disk }};
        address {{ host.address }}:{{ port }};
    }
{% endfor %}
}
