use catga_fuzz::Choices;
use rcgen::{CertificateParams, DnType, KeyPair, PKCS_ECDSA_P256_SHA256};
use sha2::{Digest, Sha256};

use super::{common_name, end_point_hash};

#[test]
fn the_fields_of_a_certificate_are_found_and_a_changed_one_has_another_binding() {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("a key");
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "project:instance");
    let good = params.self_signed(&key).expect("signed").der().to_vec();
    let binding = Some(Sha256::digest(&good).to_vec());
    assert_eq!(common_name(&good), Some(&b"project:instance"[..]));
    catga_fuzz::target!(2_000, 32, |input: &[u8]| {
        let mut changed = good.clone();
        Choices::new(input).change(&mut changed);
        assert_eq!(end_point_hash(&changed) == binding, changed == good);
        assert!(common_name(&changed).is_none_or(|name| name.len() < changed.len()));
    });
}
