use std::sync::LazyLock;

use catga_fuzz::Choices;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, PKCS_ED25519};

use super::client_certificate::common_name;

static KEY: LazyLock<KeyPair> =
    LazyLock::new(|| KeyPair::generate_for(&PKCS_ED25519).expect("a key"));

#[test]
fn the_common_name_is_the_one_that_was_written() {
    catga_fuzz::target!(300, 512, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let name = choices.flip().then(|| choices.text(20).repeat(choices.below(20)));
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, choices.text(200));
        if let Some(name) = &name {
            params.distinguished_name.push(DnType::CommonName, name.as_str());
        }
        let certificate = params.self_signed(&*KEY).expect("it is signed");
        assert_eq!(common_name(certificate.der()), name.as_deref());
        params.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 3]), "other");
        let other = params.self_signed(&*KEY).expect("it is signed");
        assert_eq!(common_name(other.der()).is_none(), name.is_some(), "two names are ambiguous");
        let mut changed = certificate.der().to_vec();
        choices.change(&mut changed);
        assert!(common_name(&changed).is_none_or(|name| name.len() < changed.len()));
    });
}
