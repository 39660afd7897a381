//! Reads two fields of a certificate that rustls does not offer. X.509 of version 1 has them too.

#[cfg(test)]
mod fuzz;

use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};
use x509_parser::parse_x509_certificate;
use x509_parser::signature_algorithm::RsaSsaPssParams;

/// The beginnings of OIDs: 1.2.840.113549.1.1, 1.2.840.10045.4 and 2.16.840.1.101.3.4.2.
const RSA: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01";
const ECDSA: &[u8] = b"\x2a\x86\x48\xce\x3d\x04";
const SHA_2: &[u8] = b"\x60\x86\x48\x01\x65\x03\x04\x02";

/// The binding `tls-server-end-point` (RFC 5929, 4.1): the hash of the certificate, by the function of its signature.
/// None if that has no such function, as with Ed25519.
pub(super) fn end_point_hash(certificate: &[u8]) -> Option<Vec<u8>> {
    let algorithm = parse_x509_certificate(certificate).ok()?.1.signature_algorithm;
    // RSASSA-PSS has the function in its parameters. Their default is SHA-1.
    let pss = algorithm
        .parameters
        .as_ref()
        .and_then(|parameters| RsaSsaPssParams::try_from(parameters).ok());
    let function = pss.as_ref().and_then(RsaSsaPssParams::hash_algorithm);
    let oid = function.unwrap_or(&algorithm).algorithm.as_bytes();
    Some(match [RSA, ECDSA, SHA_2].map(|family| oid.strip_prefix(family)) {
        [Some([14]), ..] | [_, Some([3, 1]), _] | [.., Some([4])] => {
            Sha224::digest(certificate).to_vec()
        }
        // It replaces MD5 and SHA-1 too.
        [Some([4 | 5 | 10 | 11]), ..] | [_, Some([1] | [3, 2]), _] | [.., Some([1])] => {
            Sha256::digest(certificate).to_vec()
        }
        [Some([12]), ..] | [_, Some([3, 3]), _] | [.., Some([2])] => {
            Sha384::digest(certificate).to_vec()
        }
        [Some([13]), ..] | [_, Some([3, 4]), _] | [.., Some([3])] => {
            Sha512::digest(certificate).to_vec()
        }
        _ => return None,
    })
}

/// The first common name of the subject.
pub(super) fn common_name(certificate: &[u8]) -> Option<&[u8]> {
    let (_, certificate) = parse_x509_certificate(certificate).ok()?;
    certificate.subject.iter_common_name().next().map(|name| name.attr_value().data)
}
