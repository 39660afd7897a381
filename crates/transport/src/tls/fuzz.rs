use std::path::Path;
use std::sync::Arc;

use catga_fuzz::{Choices, allocated};
use catga_host::{Files, Host, Open};
use catga_virtual_host::VirtualHost;
use catga_virtual_host::disk::SimDisk;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, SanType};
use tokio::runtime::Builder;

use super::Tls;
use super::files::TlsFileContents;
use super::keys::{CertificateOwner, TlsKeys};

const PATHS: [&str; 3] = ["/ca.pem", "/node.pem", "/node.key"];

/// The largest allocation while files of a few KiB are read.
const READ_BYTES: usize = 256 << 10;

/// A CA, a certificate of node `n1` in the cluster `shop`, and its key.
fn valid_files() -> [String; 3] {
    let ca_key = KeyPair::generate().expect("a key");
    let mut ca = CertificateParams::default();
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca_pem = ca.self_signed(&ca_key).expect("signed").pem();
    let issuer = Issuer::new(ca, ca_key);
    let key = KeyPair::generate().expect("a key");
    let mut node = CertificateParams::default();
    let name = super::certificate_name("shop", "n1").try_into().expect("ASCII");
    node.subject_alt_names = vec![SanType::URI(name)];
    let node_pem = node.signed_by(&key, &issuer).expect("signed").pem();
    [ca_pem, node_pem, key.serialize_pem()]
}

/// Invalid files lead to an error that names them and contains nothing of their content.
#[test]
fn errors_of_tls_files_name_the_file_and_hide_its_content() {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.expect("a runtime");
    let _within = runtime.enter();
    let host = VirtualHost::new(1) as Arc<dyn Host>;
    let tls = Tls::from_files(PATHS[0], PATHS[1], PATHS[2]);
    let owner = CertificateOwner { cluster: "shop".to_owned(), node: "n1".to_owned() };
    let valid = valid_files();
    catga_fuzz::target!(400, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let disk = SimDisk::new(1);
        let mut contents = valid.clone().map(String::into_bytes);
        let which = choices.below(3);
        match choices.byte() {
            0..20 => contents[which] = choices.bytes(99).to_vec(),
            20..40 => contents.swap(which, choices.below(3)),
            // The same content twice.
            40..60 => contents[which] = contents[which].repeat(2),
            _ => choices.change(&mut contents[which]),
        }
        for (path, content) in PATHS.iter().zip(&contents) {
            let file = disk.open(Path::new(path), Open::Create).expect("a file");
            file.write_at(content, 0).expect("written");
        }
        let load = || TlsKeys::new(&host, &tls, &owner, TlsFileContents::read(&disk, &tls));
        let (keys, took) = allocated(load);
        assert!(took.largest <= READ_BYTES, "{took:?}");
        let Err(error) = keys else { return };
        assert!(!error.faults.is_empty());
        assert!(
            error.faults.iter().all(|fault| PATHS.iter().any(|path| fault.contains(path))),
            "{error}"
        );
        let text = error.to_string();
        for line in contents.iter().flat_map(|it| it.split(|byte| *byte == b'\n')) {
            let line = String::from_utf8_lossy(line);
            assert!(line.len() < 20 || !text.contains(&*line), "{text}");
        }
    });
}
