//! Reads certificates and private keys in the formats PEM and DER, as editors and tools save them.
//!
//! Byte-order marks, any line ends, indentation and text around the blocks are ignored. Errors name the source and the
//! cause. They never quote the content, because any file may be a private key by mistake.

#[cfg(test)]
mod fuzz;

use std::fmt::Display;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::pem::{Error, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::asn1_rs::{FromDer, Sequence};
use x509_parser::nom::combinator::{complete, consumed};
use x509_parser::nom::multi::many0;

use crate::text::{UnknownEncoding, decode_lossy, read_bytes, trim_lines};

const BEGIN: &str = "-----BEGIN ";

/// Reads the file at `path` as [`decode`] does. Blocks.
///
/// # Errors
/// When the file cannot be read, is larger than 1 MiB, or [`decode`] fails.
pub fn read(path: &Path) -> Result<String, String> {
    let from = path.display();
    decode(&read_bytes(path).map_err(|error| format!("{from} cannot be read: {error}"))?, from)
}

/// Returns `pem` as the plain text that rustls-pki-types reads. That crate silently skips a block unless a line starts
/// with its `-----BEGIN`. DER is converted to PEM. `from` describes the source in errors.
///
/// # Errors
/// When its encoding is unknown, or it is an archive such as PKCS #12.
pub fn decode(pem: &[u8], from: impl Display) -> Result<String, String> {
    // The tag of a sequence.
    if pem.starts_with(&[0x30])
        && let Ok(([], all)) = many0(complete(consumed(Sequence::from_der)))(pem)
    {
        return all.iter().map(der_block).collect::<Option<_>>().ok_or_else(|| archive(&from));
    }
    let (text, is_exact) = decode_lossy(pem);
    // Comments between the blocks may have any encoding.
    if !is_exact && !text.contains(BEGIN) {
        return Err(format!("{from} cannot be read: {UnknownEncoding}"));
    }
    // PowerShell's `>>` appends UTF-16 to a file in UTF-8. The blocks of one part would vanish in silence.
    let of_any_encoding = String::from_utf8_lossy(pem).replace('\0', "");
    if text.matches(BEGIN).count() < of_any_encoding.matches(BEGIN).count() {
        return Err(format!("{from} mixes UTF-8 and UTF-16; save its parts as UTF-8"));
    }
    // Concatenated files have a byte-order mark each, and may lack their last line end.
    let text = text.replace('\u{feff}', "\n").replace("----------BEGIN ", "-----\n-----BEGIN ");
    Ok(trim_lines(&text))
}

/// Parses all certificates in `pem`. `from` describes the source in errors.
///
/// # Errors
/// When there is none, or a block is damaged.
pub fn certificates_in(
    pem: &[u8],
    from: impl Display,
) -> Result<Vec<CertificateDer<'static>>, String> {
    let text = decode(pem, &from)?;
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    match all.map_err(|error| damaged(&from, &error))? {
        none if none.is_empty() && text.contains("BEGIN PKCS7") => Err(archive(&from)),
        none if none.is_empty() && text.contains("BEGIN TRUSTED") => Err(format!(
            "{from} has the trust settings of OpenSSL: remove them with `openssl x509 -in FILE`"
        )),
        none if none.is_empty() => Err(format!("{from} holds no certificate in PEM format")),
        all => Ok(all),
    }
}

/// Parses the first private key in `pem`. `from` describes the source in errors.
///
/// # Errors
/// When there is none, it is encrypted, or a block is damaged.
pub fn private_key_in(pem: &[u8], from: impl Display) -> Result<PrivateKeyDer<'static>, String> {
    let text = decode(pem, &from)?;
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| {
        // The headers of a key that is encrypted in the old way are not Base64.
        if matches!(error, Error::NoItemsFound) || text.contains("4,ENCRYPTED") {
            format!("{from} holds no private key in PEM format, or an encrypted one")
        } else {
            damaged(&from, &error)
        }
    })
}

/// Reads all certificates of the file at `path`. Blocks.
///
/// # Errors
/// As for [`read`] and [`certificates_in`].
pub fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    certificates_in(read(path)?.as_bytes(), path.display())
}

/// Reads the first private key of the file at `path`. Blocks.
///
/// # Errors
/// As for [`read`] and [`private_key_in`].
pub fn read_private_key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    private_key_in(read(path)?.as_bytes(), path.display())
}

/// Reads all certificates of the file at `path`, and returns them as plain PEM for other libraries. Blocks.
///
/// # Errors
/// As for [`read_certificates`].
pub fn read_certificates_text(path: &Path) -> Result<String, String> {
    Ok(read_certificates(path)?
        .iter()
        .map(|certificate| block("CERTIFICATE", certificate))
        .collect())
}

/// Reads the first private key of the file at `path`, and returns it as plain PEM for other libraries. Blocks.
///
/// # Errors
/// As for [`read_private_key`].
pub fn read_private_key_text(path: &Path) -> Result<String, String> {
    read_private_key(path).map(|key| key_block(&key))
}

/// None if it is neither a certificate nor a private key.
fn der_block((der, sequence): &(&[u8], Sequence<'_>)) -> Option<String> {
    // PKCS #12 begins like a key, but with the version 3.
    let is_archive = matches!(u8::from_der(&sequence.content), Ok((_, 3)));
    match x509_parser::parse_x509_certificate(der) {
        Ok(_) => Some(block("CERTIFICATE", der)),
        Err(_) if is_archive => None,
        Err(_) => PrivateKeyDer::try_from(*der).ok().map(|key| key_block(&key)),
    }
}

fn key_block(key: &PrivateKeyDer<'_>) -> String {
    let label = match key {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    block(label, key.secret_der())
}

/// RFC 7468, 2: lines of 64 characters.
fn block(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(48).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

fn archive(from: &dyn Display) -> String {
    format!(
        "{from} is an archive or is encrypted: convert it to PEM with `openssl pkcs12 -nodes` (.p12, .pfx) or \
         `openssl pkcs7 -print_certs` (.p7b)"
    )
}

fn damaged(from: &dyn Display, error: &Error) -> String {
    let cause = match error {
        Error::MissingSectionEnd { .. } => "has no END line",
        Error::IllegalSectionStart { .. } => "has an invalid BEGIN line",
        _ => "is not valid Base64",
    };
    format!("{from} is damaged: a PEM block {cause}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_in_utf16_is_read() {
        let pem = "\u{feff}-----BEGIN CERTIFICATE-----\r\nAQID\r\n-----END CERTIFICATE-----\r\n";
        let saved: Vec<u8> = pem.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(certificates_in(&saved, "ca.pem"), Ok(vec![vec![1, 2, 3].into()]));
    }

    #[test]
    fn a_bundle_in_two_encodings_is_refused() {
        let pem = "\u{feff}-----BEGIN CERTIFICATE-----\nAQID\n-----END CERTIFICATE-----\n";
        let wide: Vec<u8> = pem.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for parts in [[pem.as_bytes(), &wide], [&wide, pem.as_bytes()]] {
            let error = certificates_in(&parts.concat(), "ca.pem").expect_err("a part is lost");
            assert_eq!(error, "ca.pem mixes UTF-8 and UTF-16; save its parts as UTF-8");
        }
    }

    #[test]
    fn errors_name_the_source_and_the_cause() {
        let begin = "-----BEGIN CERTIFICATE-----";
        for (pem, cause) in [
            (String::new(), "holds no certificate in PEM format"),
            ("-\0-\0".to_owned(), &*format!("cannot be read: {UnknownEncoding}")),
            (format!("{begin}\nAQID"), "is damaged: a PEM block has no END line"),
            (format!("{begin} AQID"), "is damaged: a PEM block has an invalid BEGIN line"),
            (
                format!("{begin}\nA?ID\n-----END CERTIFICATE-----"),
                "is damaged: a PEM block is not valid Base64",
            ),
        ] {
            assert_eq!(certificates_in(pem.as_bytes(), "ca.pem"), Err(format!("ca.pem {cause}")));
        }
        for (label, headers) in [("ENCRYPTED", ""), ("RSA", "Proc-Type: 4,ENCRYPTED\n")] {
            let label = format!("{label} PRIVATE KEY-----");
            let pem = format!("-----BEGIN {label}\n{headers}AQID\n-----END {label}");
            let error = private_key_in(pem.as_bytes(), "key.pem").expect_err("it is encrypted");
            assert_eq!(error, "key.pem holds no private key in PEM format, or an encrypted one");
        }
    }
}
