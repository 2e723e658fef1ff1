//! Makes a lab's machines look like freshly installed servers, for tests that do without the lab's
//! overlay. The entry point is [`LabWorld::use_distribution_repository`].

use std::fs;

use lab::PACKAGE_SERVER_PORT;

use super::LabWorld;

impl LabWorld {
    /// Gives each machine the lab's repository as its ordinary Debian source. As on a cloud image,
    /// the package lists have not been downloaded yet.
    pub fn use_distribution_repository(&self) {
        let lab = self.lab();
        let key = fs::read(lab.repository_dir().join("key.asc")).unwrap();
        let script = format!(
            "cat >/etc/apt/trusted.gpg.d/lab.asc && \
             echo 'deb http://{}:{PACKAGE_SERVER_PORT}/debian {} main' >/etc/apt/sources.list",
            lab.spec().gateway,
            lab.suite()
        );

        for node in &lab.spec().nodes {
            let (code, output) = self.try_sh_with_input(&node.name, &script, &key, 60);
            assert_eq!(code, 0, "{}: {output}", node.name);
        }
    }
}
