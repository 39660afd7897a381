use std::sync::LazyLock;

use catga_fuzz::Choices;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, PKCS_ED25519};
use webpki::EndEntityCert;

use super::common_name::common_name;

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
        let certificate = EndEntityCert::try_from(certificate.der()).expect("it is valid");
        let subject = certificate.subject();
        assert_eq!(common_name(subject), name.as_deref());
        assert_eq!(common_name(&subject.repeat(2)), None, "two names are ambiguous");
        let mut changed = subject.to_vec();
        choices.change(&mut changed);
        assert!(common_name(&changed).is_none_or(|name| name.len() < changed.len()));
    });
}
