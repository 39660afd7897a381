//! Parses the name of a CA, which becomes the issuer of the certificates that it signs.

use rcgen::{DistinguishedName, DnType, DnValue};
use x509_parser::asn1_rs::Tag;
use x509_parser::prelude::{FromDer, RelativeDistinguishedName};

/// Parses `subject`, the content of a DER sequence. If the name is not re-encoded to the same bytes, the signed
/// certificate fails verification.
///
/// # Errors
/// When the name has string types that cannot be encoded again.
pub(super) fn read(subject: &[u8]) -> Result<DistinguishedName, String> {
    name(subject).ok_or_else(|| {
        "the name of the CA has other types than UTF-8, printable and IA5 strings".to_owned()
    })
}

fn name(mut subject: &[u8]) -> Option<DistinguishedName> {
    let mut name = DistinguishedName::new();
    while !subject.is_empty() {
        let (rest, part) = RelativeDistinguishedName::from_der(subject).ok()?;
        let [pair] = Vec::from_iter(part.iter())[..] else { return None };
        let text = pair.as_str().ok()?.to_owned();
        let value = match pair.attr_value().tag() {
            Tag::Utf8String => DnValue::Utf8String(text),
            Tag::PrintableString => DnValue::PrintableString(text.try_into().ok()?),
            Tag::Ia5String => DnValue::Ia5String(text.try_into().ok()?),
            _ => return None,
        };
        name.push(DnType::CustomDnType(pair.attr_type().iter()?.collect()), value);
        subject = rest;
    }
    Some(name)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rcgen::{CertificateParams, KeyPair};
    use webpki::EndEntityCert;

    use super::*;

    #[test]
    fn a_name_is_encoded_unchanged() {
        let mut params = CertificateParams::default();
        let mut written = DistinguishedName::new();
        let long = "a name that is longer than one byte of length can say: ".repeat(6);
        written.push(DnType::CountryName, DnValue::PrintableString("CH".try_into().expect("it")));
        written.push(DnType::OrganizationName, long.as_str());
        written.push(DnType::CommonName, "Käse & Söhne");
        let domain = DnType::CustomDnType(vec![0, 9, 2342, 19_200_300, 100, 1, 25]);
        written.push(domain, DnValue::Ia5String("example".try_into().expect("it")));
        params.distinguished_name = written;
        let key = KeyPair::generate().expect("a key");
        let first = params.self_signed(&key).expect("signed");
        let subject = EndEntityCert::try_from(first.der()).expect("read").subject().to_vec();
        params.distinguished_name = read(&subject).expect("a name");
        let again = params.self_signed(&key).expect("signed");
        assert_eq!(EndEntityCert::try_from(again.der()).expect("read").subject(), subject);
    }

    proptest! {
        #[test]
        fn invalid_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let _ = read(&bytes);
            // With valid outer tags, the inner parsers are reached.
            let content = u8::try_from(bytes.len()).expect("short");
            let mut pair = vec![0x31, content + 2, 0x30, content];
            pair.extend_from_slice(&bytes);
            let _ = read(&pair);
        }
    }
}
