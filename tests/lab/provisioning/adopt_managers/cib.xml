<configuration>
  <crm_config>
    <cluster_property_set id="cib-bootstrap-options">
      <nvpair id="stonith-enabled" name="stonith-enabled" value="true"/>
    </cluster_property_set>
  </crm_config>
  <nodes>
    <node id="1" uname="node1"/>
    <node id="2" uname="node2"/>
  </nodes>
  <resources>
    <primitive id="power" class="stonith" type="fence_record">
      <instance_attributes id="power-parameters">
        <nvpair id="power-hosts" name="pcmk_host_list" value="node1 node2"/>
      </instance_attributes>
    </primitive>
    <clone id="replication">
      <meta_attributes id="replication-options">
        <nvpair id="replication-promotable" name="promotable" value="true"/>
        <nvpair id="replication-notify" name="notify" value="true"/>
        <nvpair id="replication-copies" name="clone-max" value="2"/>
      </meta_attributes>
      <primitive id="drbd" class="ocf" provider="linbit" type="drbd">
        <instance_attributes id="drbd-parameters">
          <nvpair id="drbd-resource" name="drbd_resource" value="mfs"/>
        </instance_attributes>
        <operations>
          <op id="drbd-primary" name="monitor" role="Promoted" interval="29s"/>
          <op id="drbd-secondary" name="monitor" role="Unpromoted" interval="31s"/>
        </operations>
      </primitive>
    </clone>
    <group id="service">
      <primitive id="volume" class="ocf" provider="heartbeat" type="Filesystem">
        <instance_attributes id="volume-parameters">
          <nvpair id="volume-device" name="device" value="/dev/drbd0"/>
          <nvpair id="volume-directory" name="directory" value="/data/drbd"/>
          <nvpair id="volume-type" name="fstype" value="xfs"/>
        </instance_attributes>
      </primitive>
      <primitive id="address" class="ocf" provider="heartbeat" type="IPaddr2">
        <instance_attributes id="address-parameters">
          <nvpair id="address-ip" name="ip" value="172.16.0.47"/>
          <nvpair id="address-prefix" name="cidr_netmask" value="32"/>
          <nvpair id="address-interface" name="nic" value="INTERFACE"/>
        </instance_attributes>
        <operations>
          <op id="address-monitor" name="monitor" interval="20s"/>
        </operations>
      </primitive>
      <primitive id="master" class="systemd" type="moosefs-master">
        <operations>
          <op id="master-monitor" name="monitor" interval="10s"/>
        </operations>
      </primitive>
    </group>
  </resources>
  <constraints>
    <rsc_colocation id="on-primary" rsc="service" with-rsc="replication" with-rsc-role="Promoted" score="INFINITY"/>
    <rsc_order id="after-promotion" first="replication" first-action="promote" then="service" then-action="start"/>
    <rsc_location id="preferred" rsc="service" node="node1" score="50"/>
  </constraints>
  <rsc_defaults>
    <meta_attributes id="defaults">
      <nvpair id="stickiness" name="resource-stickiness" value="100"/>
    </meta_attributes>
  </rsc_defaults>
  <op_defaults>
    <meta_attributes id="operation-defaults">
      <nvpair id="timeout" name="timeout" value="120s"/>
    </meta_attributes>
  </op_defaults>
</configuration>
