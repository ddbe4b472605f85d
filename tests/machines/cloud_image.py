"""An autoscaler's image with cloud-init, which reads only a seed on its own disk."""

from pathlib import Path

from tests.machines.cluster import Cluster

LOCAL_SEED_ONLY = """
mkdir -p /etc/cloud/cloud.cfg.d
cat >/etc/cloud/cloud.cfg.d/99_test.cfg <<END
datasource_list: [NoCloud]
datasource: {NoCloud: {fs_label: null}}
network: {config: disabled}
cloud_init_modules: [write_files, set_hostname]
cloud_config_modules: [runcmd]
cloud_final_modules: [scripts_user]
END
"""
"""The other sources ask a metadata service, and other modules change disks, which are the host's."""


def cloud_init_layer(cluster: Cluster) -> Path:
    return cluster.layer_with("cloud-init", "cloud-init", before=LOCAL_SEED_ONLY)
