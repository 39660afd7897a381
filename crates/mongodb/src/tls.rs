//! Gives the driver TLS files that it can read, and explains its errors. It takes no configuration of rustls.

use std::fs;
use std::io::Write;
use std::path::PathBuf;

use catga_host::pem;
use catga_host::tls_client::TlsClient;
use mongodb::options::TlsOptions;
use tempfile::NamedTempFile;

/// Checks the files of `options`, and replaces those that are not plain PEM by temporary copies. Only their owner can
/// read these. The driver reads them while a client is made.
///
/// # Errors
/// Which file is unusable, and why.
pub(crate) fn prepare(options: &mut TlsOptions) -> Result<Vec<NamedTempFile>, String> {
    // The driver would trust no server with a file that has no certificate, and not say why.
    if let Some(ca) = &options.ca_file_path {
        TlsClient::new().ca(Some(ca)).load()?;
    }
    let files = [&mut options.ca_file_path, &mut options.cert_key_file_path];
    files.into_iter().flatten().filter_map(|path| plain_copy(path).transpose()).collect()
}

fn plain_copy(path: &mut PathBuf) -> Result<Option<NamedTempFile>, String> {
    let blocks = |text: &str| text.lines().filter(|line| line.starts_with("-----BEGIN ")).count();
    let plain = pem::read(path)?;
    let saved = fs::read(&path).unwrap_or_default();
    if blocks(&plain) == blocks(&String::from_utf8_lossy(&saved)) {
        return Ok(None);
    }
    // A container with a read-only root still has `/dev/shm`.
    let copy = NamedTempFile::new().or_else(|_| NamedTempFile::new_in("/dev/shm"));
    let copy = copy.and_then(|mut copy| writeln!(copy, "{plain}").map(|()| copy));
    let copy = copy.map_err(|error| {
        format!(
            "{} must be plain PEM, since no temporary copy can be written: {error}",
            path.display()
        )
    })?;
    *path = copy.path().to_owned();
    Ok(Some(copy))
}

/// Adds what to do to an error of the driver about a certificate.
pub(crate) fn with_advice(error: String) -> String {
    let advice = [
        (
            "CaUsedAsEndEntity",
            "the driver accepts a self-signed certificate only with `basicConstraints=CA:FALSE`",
        ),
        (
            "UnsupportedCertVersion",
            "the certificate has X.509 version 1: issue it with a `subjectAltName`",
        ),
        ("BadSignature", "name the file of the server's CA by `tlsCAFile`"),
        ("UnknownIssuer", "name the file of the server's CA by `tlsCAFile`"),
    ];
    match advice.into_iter().find(|(cause, _)| error.contains(cause)) {
        Some((_, advice)) => format!("{error}; {advice}"),
        None => error,
    }
}
