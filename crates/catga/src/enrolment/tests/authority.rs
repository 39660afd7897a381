use super::ca::{CLUSTER, Ca};
use crate::enrolment::authority::Authority;
use crate::host::Disk;

/// Returns why the authority cannot sign.
fn error_of(authority: &Authority) -> String {
    authority.open(&Disk).err().expect("something is missing")
}

#[test]
fn errors_name_missing_files_without_quoting_them() {
    let ca = Ca::new();
    let other = Ca::new();
    let whole = ca.authority();
    assert!(
        error_of(&Authority { key: None, ..whole.clone() }).contains("CLUSTER_TLS_CA_KEY is not")
    );
    assert!(error_of(&Authority { ca: None, ..whole.clone() }).contains("CLUSTER_TLS_CA is not"));
    let nowhere = Authority { key: Some(ca.path("nowhere")), ..whole.clone() };
    assert!(error_of(&nowhere).contains("nowhere cannot be read"));
    let foreign = Authority { key: Some(other.path("ca.key")), ..whole.clone() };
    assert!(error_of(&foreign).contains("belongs to no certificate"));
    let no_key = Authority { key: whole.ca.clone(), ..whole.clone() };
    assert!(error_of(&no_key).contains("has no private key"), "{}", error_of(&no_key));
    let key_alone = Authority { ca: whole.key.clone(), ..whole };
    assert!(error_of(&key_alone).contains("holds no certificate"), "{}", error_of(&key_alone));
    assert!(!error_of(&key_alone).contains("BEGIN"));
}

#[test]
fn the_ca_that_belongs_to_the_key_signs() {
    let ca = Ca::new();
    let other = Ca::new();
    ca.put("ca.pem", &format!("{}{}", other.pem, ca.pem));
    let request = ca.token().request(CLUSTER, "node4").expect("a request");
    let issued = ca.sign(CLUSTER, request.command());
    request.accept_issued(&issued).expect("the CA of the token signed it");
}
