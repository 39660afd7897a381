use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;
use catga_virtual_host::VirtualHost;
use catga_vocabulary::NodeName;

use super::super::{Credentials, certificate_name};
use super::authority::{Authority, CLUSTER, Issued, credentials, tls, write_file, write_files};

/// The error when node 1 loads these files.
async fn faults(ca: &str, certificate: &str, key: &str) -> String {
    let host = VirtualHost::new(1);
    let files = host.files();
    for (path, content) in
        [("/tls/ca.pem", ca), ("/tls/node.pem", certificate), ("/tls/node.key", key)]
    {
        write_file(&*files, path, content).await;
    }
    let load = Credentials::load(host as Arc<dyn Host>, tls(), CLUSTER, &NodeName::new("n1"));
    load.expect_err("invalid files").to_string()
}

#[tokio::test(start_paused = true)]
async fn errors_name_every_invalid_file() {
    let ca = Authority::new();
    let other = Authority::new();
    let ours = ca.issue("n1");
    let theirs = ca.issue("n2");
    let host = VirtualHost::new(1);
    let load = Credentials::load(host as Arc<dyn Host>, tls(), CLUSTER, &NodeName::new("n1"));
    let none = load.expect_err("no files");
    assert_eq!(none.faults.len(), 3, "{none}");
    for file in ["/tls/ca.pem", "/tls/node.pem", "/tls/node.key"] {
        assert!(none.to_string().contains(file), "{none}");
    }
    let not_pem = faults("no", "no", "no").await;
    for part in [
        "/tls/ca.pem holds no certificate",
        "/tls/node.pem holds no certificate",
        "/tls/node.key holds no private key",
    ] {
        assert!(not_pem.contains(part), "{not_pem}");
    }
    let Issued { certificate, key } = &ours;
    let mixed = faults(&ca.pem(), certificate, &theirs.key).await;
    assert!(mixed.contains("node.key does not belong to the certificate in /tls/node."), "{mixed}");
    let foreign = faults(&other.pem(), certificate, key).await;
    assert!(foreign.contains("none of the CAs on this node has signed it"), "{foreign}");
    let swapped = faults(&ca.pem(), key, certificate).await;
    assert!(!swapped.contains("BEGIN") && swapped.contains("node.key holds no private key"));
    let long = faults(&"x".repeat((1 << 20) + 1), certificate, key).await;
    assert!(long.contains("/tls/ca.pem cannot be read: it has 1048577 bytes"), "{long}");
    // Several problems at once.
    let both = faults(&other.pem(), &theirs.certificate, key).await;
    for part in
        ["catga://shop/node/n2 instead of catga://shop/node/n1", "none of the CAs", "belong"]
    {
        assert!(both.contains(part), "{both}");
    }
    let shed = ca.issue_as(&[&certificate_name("shed", "n1")], None);
    let why = faults(&ca.pem(), &shed.certificate, &shed.key).await;
    assert!(why.contains("catga://shed/node/n1 instead of catga://shop/node/n1"), "{why}");
    let old = ca.issue_as(&[&certificate_name(CLUSTER, "n1")], Some(Duration::from_secs(1 << 30)));
    let why = faults(&ca.pem(), &old.certificate, &old.key).await;
    assert!(why.contains("it expired"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn files_may_have_a_byte_order_mark_crlf_and_indentation() {
    let ca = Authority::new();
    let host = VirtualHost::new(1);
    let Issued { certificate, key } = ca.issue("n1");
    let saved = |pem: &str| format!("\u{feff}{}", pem.replace('\n', " \r\n  "));
    for (path, pem) in
        [("/tls/ca.pem", &ca.pem()), ("/tls/node.pem", &certificate), ("/tls/node.key", &key)]
    {
        write_file(&*host.files(), path, &saved(pem)).await;
    }
    let load = Credentials::load(host as Arc<dyn Host>, tls(), CLUSTER, &NodeName::new("n1"));
    load.expect("the same certificates and key");
    let utf16: String = ca.pem().chars().flat_map(|char| [char, '\0']).collect();
    let why = faults(&utf16, &certificate, &key).await;
    assert!(why.contains("/tls/ca.pem cannot be read: it is not text in UTF-8"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn inconsistent_files_are_rejected_and_reported() {
    let ca = Authority::new();
    let new = Authority::new();
    let host = VirtualHost::new(1);
    let until = Duration::from_secs(host.wall_ms() / 1000 + 1000);
    let first = ca.issue_as(&[&certificate_name(CLUSTER, "n1")], Some(until));
    let loaded = credentials(&host, &[&ca], &first, (CLUSTER, "n1")).await;
    let credentials = loaded.expect("consistent files");
    assert_eq!(credentials.certificate().not_after, until);
    assert_eq!(credentials.reload(), Ok(false), "unchanged files");
    host.sleep(Duration::from_secs(10)).await;
    let valid_for = credentials.certificate().valid_for;
    assert!(valid_for <= Duration::from_secs(990), "{valid_for:?}");

    let next = new.issue("n1");
    write_file(&*host.files(), "/tls/node.pem", &next.certificate).await;
    let error = credentials.reload().expect_err("a certificate of another CA with another key");
    assert_eq!(error.faults.len(), 2, "{error}");
    assert_eq!(credentials.certificate().reload_failure, Some(error));
    assert_eq!(credentials.certificate().not_after, until, "the old certificate stays in use");

    // Both the old files and consistent new ones clear the error.
    write_file(&*host.files(), "/tls/node.pem", &first.certificate).await;
    assert_eq!(credentials.reload(), Ok(false));
    assert_eq!(credentials.certificate().reload_failure, None);
    write_files(&*host.files(), &[&ca, &new], &next).await;
    assert_eq!(credentials.reload(), Ok(true));
    assert_ne!(credentials.certificate().not_after, until);
}
