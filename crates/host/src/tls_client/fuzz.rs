use std::time::Duration;

use catga_fuzz::Choices;
use rustls::RootCertStore;
use rustls::pki_types::UnixTime;

use super::certificate::Certificate;
use super::provider;
use crate::pem::certificates_in;

/// A CA, and a certificate of version 1 for `localhost` that `openssl x509 -req` has made with it.
const CHAIN: &[u8] = include_bytes!("version-1.pem");

#[test]
fn a_changed_certificate_is_not_signed_by_its_ca() {
    catga_fuzz::target!(2_000, 64, |input: &[u8]| {
        let chain = certificates_in(CHAIN, "the chain").expect("it is valid");
        let mut roots = RootCertStore::empty();
        roots.add(chain[0].clone()).expect("it is a CA");
        let mut changed = chain[1].to_vec();
        Choices::new(input).change(&mut changed);
        _ = certificates_in(&changed, "DER");
        let is_accepted = Certificate::read(&changed).is_some_and(|certificate| {
            let algorithms = provider().signature_verification_algorithms.all;
            let in_2050 = UnixTime::since_unix_epoch(Duration::from_secs(2_524_608_000));
            let checks = [
                certificate.is_version_1(),
                certificate.check_dates(in_2050).is_ok(),
                certificate.common_name() == Some("localhost"),
                certificate.is_signed_by(&roots.roots[0], algorithms),
            ];
            checks == [true; 4]
        });
        // The parser tolerates other encodings of the envelope, which is not signed.
        let (_, original) = x509_parser::parse_x509_certificate(&chain[1]).expect("it is valid");
        let has = |part: &[u8]| changed.windows(part.len()).any(|it| it == part);
        match is_accepted {
            true => assert!(
                has(original.tbs_certificate.as_ref()) && has(&original.signature_value.data)
            ),
            false => assert_ne!(changed, *chain[1]),
        }
    });
}
