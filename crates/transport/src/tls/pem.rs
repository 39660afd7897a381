//! Reads PEM files. Errors never quote their content, because any of them may be a private key by mistake.

use std::borrow::Cow;
use std::fmt;
use std::io;
use std::path::Path;

use catga_host::{Files, NotUtf8, Open, saved_text};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

/// Limits a file to some hundred certificates.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Reads the file at `path`, with line breaks and encoding as PEM parsers require them. Blocks.
///
/// # Errors
/// The path, and why the file cannot be read.
pub fn read_pem(files: &dyn Files, path: &Path) -> Result<Vec<u8>, String> {
    let failed = |error: &dyn fmt::Display| format!("{} cannot be read: {error}", path.display());
    let bytes = read(files, path).map_err(|error| failed(&error))?;
    Ok(normalize(&bytes).map_err(|error| failed(&error))?.into_owned())
}

/// Parses all certificates in `pem`. `from` describes the source in errors.
///
/// # Errors
/// When there is none, or one is invalid.
pub fn certificates_in(
    pem: &[u8],
    from: impl fmt::Display,
) -> Result<Vec<CertificateDer<'static>>, String> {
    let pem = normalize(pem).map_err(|error| format!("{from} cannot be read: {error}"))?;
    match CertificateDer::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>() {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err(format!("{from} holds no certificate in PEM format")),
    }
}

/// Removes a byte-order mark and indentation: PEM parsers skip sections whose first line does not start
/// with `-----BEGIN`.
///
/// # Errors
/// The encoding, if it is UTF-16 or UTF-32. Text between the sections may have any other encoding.
fn normalize(pem: &[u8]) -> Result<Cow<'_, [u8]>, NotUtf8> {
    match saved_text(pem) {
        Ok(text) => Ok(Cow::Owned(text.into_bytes())),
        Err(NotUtf8::Unknown) => Ok(Cow::Borrowed(pem)),
        Err(encoding) => Err(encoding),
    }
}

fn read(files: &dyn Files, path: &Path) -> io::Result<Vec<u8>> {
    let file = files.open(path, Open::Read)?;
    let length = file.len()?;
    if length > FILE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "it has {length} bytes, the limit is {FILE_BYTES_MAX}"
        )));
    }
    let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    file.read_at(&mut bytes, 0)?;
    Ok(bytes)
}
