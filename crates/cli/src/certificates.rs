//! Creates certificates for development: a CA, and a certificate for each node.

use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use catga::backend::Tls;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType, date_time_ymd,
};

use crate::{Done, Program};

/// The file with the certificate of the CA.
pub const CA: &str = "ca.pem";

/// The file with the private key of the CA, if it is kept.
pub const CA_KEY: &str = "ca.key";

/// How long before the current time a certificate becomes valid, since clocks differ.
const BEFORE: Duration = Duration::from_secs(3600);

/// How long the certificates of the command `certificates` are valid.
const VALID: Duration = Duration::from_secs(30 * 24 * 3600);

/// Why certificates could not be created.
#[derive(Debug, thiserror::Error)]
pub enum CertificatesError {
    /// A file could not be written, for example because it exists.
    #[error("cannot write {}: {source}", path.display())]
    File {
        /// The path.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A key or certificate could not be created.
    #[error("cannot create a certificate: {0}")]
    Made(#[from] rcgen::Error),
}

/// Creates a CA and certificates for `nodes` of the cluster `cluster` in `dir`, all valid for `valid`, for
/// development only. The key of the CA is written only if `keeps_ca_key` is set, which join tokens need.
///
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let dir = tempfile::tempdir()?;
/// # let dir = dir.path();
/// use std::time::Duration;
///
/// catga_cli::certificates::make(dir, "shop", ["node1", "node2"], Duration::from_secs(3600), false)?;
/// let tls = catga_cli::certificates::of(dir, "node1");
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// When a file cannot be written, or exists already.
pub fn make<N: AsRef<str>>(
    dir: &Path,
    cluster: &str,
    nodes: impl IntoIterator<Item = N>,
    valid: Duration,
    keeps_ca_key: bool,
) -> Result<(), CertificatesError> {
    fs::create_dir_all(dir)
        .map_err(|source| CertificatesError::File { path: dir.to_owned(), source })?;
    let mut params = lasting(valid);
    params.distinguished_name.push(DnType::CommonName, format!("{cluster}, for development"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    write(dir.join(CA), &params.self_signed(&key)?.pem(), 0o644)?;
    // It borrows the key as `self_signed` does, so both share their code.
    let ca = Issuer::new(params, &key);
    if keeps_ca_key {
        write(dir.join(CA_KEY), &key.serialize_pem(), 0o600)?;
    }
    for node in nodes {
        let node = node.as_ref();
        let mut params = lasting(valid);
        let name = catga::backend::certificate_name(cluster, node);
        params.subject_alt_names = vec![SanType::URI(name.try_into()?)];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let certificate = params.signed_by(&key, &ca)?;
        write(dir.join(format!("{node}.pem")), &certificate.pem(), 0o644)?;
        write(dir.join(format!("{node}.key")), &key.serialize_pem(), 0o600)?;
    }
    Ok(())
}

/// The files that [`make`] has written to `dir` for `node`.
pub fn of(dir: &Path, node: &str) -> Tls {
    let file = |ending| dir.join(format!("{node}.{ending}"));
    Tls::from_files(dir.join(CA), file("pem"), file("key"))
}

fn lasting(valid: Duration) -> CertificateParams {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut params = CertificateParams::default();
    params.not_before = date_time_ymd(1970, 1, 1) + now.saturating_sub(BEFORE);
    params.not_after = date_time_ymd(1970, 1, 1) + now + valid;
    params
}

/// Creates certificates for `nodes` in `dir`, and prints how to use them.
pub(crate) fn make_for_development(
    program: &Program,
    dir: &Path,
    nodes: &[String],
    keeps_ca_key: bool,
) -> Done {
    for (number, node) in nodes.iter().enumerate() {
        if node.contains(std::path::is_separator) || nodes[..number].contains(node) {
            return Err(format!(
                "cannot create the files of node `{node}`: each name must be unique and contain no `/`"
            )
            .into());
        }
    }
    make(dir, &program.cluster()?, nodes, VALID, keeps_ca_key)?;
    let dir = dir.display();
    let days = VALID.as_secs() / (24 * 3600);
    writeln!(
        io::stdout(),
        "{dir} contains a CA and certificates for {}, valid for {days} days. Use them for development only.\n\
         Start each node NAME with\n\n  \
         CLUSTER_TLS_CA={dir}/{CA}\n  \
         CLUSTER_TLS_CERT={dir}/NAME.pem\n  \
         CLUSTER_TLS_KEY={dir}/NAME.key",
        nodes.join(", ")
    )?;
    Ok(true)
}

/// Writes a new file with the permissions `mode`. An existing one is not overwritten.
pub(crate) fn write(path: PathBuf, pem: &str, mode: u32) -> Result<(), CertificatesError> {
    let opened = OpenOptions::new().write(true).create_new(true).mode(mode).open(&path);
    let opened = opened.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => {
            io::Error::new(ErrorKind::AlreadyExists, "it exists already, and is not overwritten")
        }
        _ => error,
    });
    let written = opened.and_then(|mut file| file.write_all(pem.as_bytes()));
    written.map_err(|source| CertificatesError::File { path, source })
}
