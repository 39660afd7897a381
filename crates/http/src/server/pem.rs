//! Reads certificates in PEM files.

use std::path::Path;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

pub(crate) fn read(path: &Path) -> Result<String, String> {
    catga_host::read_text(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

/// Parses the certificates in `text`. `path` is used only in errors.
pub(crate) fn certificates(
    path: &Path,
    text: &str,
) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    all.ok().filter(|all| !all.is_empty()).ok_or_else(|| {
        format!("{} must contain certificates as PEM (`BEGIN CERTIFICATE`)", path.display())
    })
}
