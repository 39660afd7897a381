use x509_parser::parse_x509_certificate;
use x509_parser::prelude::{ASN1Time, FromDer, X509Version};

use super::{Certificate, Value, tag};
use crate::pem::certificates_in;

#[test]
fn certificates_are_read_as_x509_parser_reads_them() {
    let chain = include_bytes!("../../tls_client/version-1.pem");
    let all = certificates_in(chain, "the chain").expect("it is valid").into_iter();
    // Many tools have made these, over decades.
    #[cfg(feature = "tls-client")]
    let all = all.chain(rustls_native_certs::load_native_certs().certs);
    for der in all {
        let Ok(([], theirs)) = parse_x509_certificate(&der) else { continue };
        let ours = Certificate::read(&der).expect("it is a certificate");
        assert_eq!(ours.is_version_1, theirs.version == X509Version::V1);
        assert_eq!(ours.issuer.der, theirs.issuer.as_raw());
        assert_eq!(ours.subject.der, theirs.subject.as_raw());
        assert_eq!(ours.key.der, theirs.subject_pki.raw);
        assert_eq!(ours.signed.der, theirs.tbs_certificate.as_ref());
        assert_eq!(ours.signature, &*theirs.signature_value.data);
        let times = [theirs.validity.not_before, theirs.validity.not_after];
        assert_eq!(ours.validity, times.map(|it| it.timestamp()));
        let names = ours.common_names().expect("a subject").into_iter().map(|it| it.content);
        assert!(names.eq(theirs.subject.iter_common_name().map(|it| it.as_slice())));
        assert!(Certificate::read(&der[..der.len() - 1]).is_none());
        assert!(Certificate::read(&[&der[..], &[5, 0]].concat()).is_none());
    }
}

#[test]
fn times_are_read_as_x509_parser_reads_them() {
    for (tag, text) in [
        (tag::UTC_TIME, "491231235959Z"),
        (tag::UTC_TIME, "500101000000Z"),
        (tag::UTC_TIME, "2701011230Z"),
        (tag::UTC_TIME, "270101123000+0130"),
        (tag::UTC_TIME, "270230000000Z"),
        (tag::UTC_TIME, "270101123000"),
        (tag::GENERALIZED_TIME, "20500101000000Z"),
        (tag::GENERALIZED_TIME, "20500101000000.123Z"),
        (tag::GENERALIZED_TIME, "99991231235959Z"),
        (tag::UTF8_STRING, "20500101000000Z"),
    ] {
        let der = [&[tag, text.len() as u8], text.as_bytes()].concat();
        let theirs = ASN1Time::from_der(&der).ok().map(|(_, time)| time.timestamp());
        assert_eq!(Value::split(&der).expect("a value")[0].seconds(), theirs, "{text}");
    }
}

#[test]
fn a_length_may_be_padded_and_must_fit_the_input() {
    assert_eq!(Value::split(&[4, 0x82, 0, 1, 7]).expect("a value")[0].content, [7]);
    for digits in [0, 1, 8, 9] {
        let der = [vec![4, 0x80 + digits], vec![0xff; usize::from(digits)]].concat();
        assert!(Value::split(&der).is_none(), "{digits}");
    }
}
