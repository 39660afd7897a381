use std::path::PathBuf;

use catga_host::tls_client::Verify;
use rustls::pki_types::ServerName;

use crate::location::{Host, Parameters};

/// The parameters that are about TLS.
#[derive(Debug, Default)]
pub(crate) struct TlsSettings {
    pub(crate) mode: Mode,
    /// The file of the CAs that must have signed the server's certificate. None in the mode `verify-full` stands for
    /// those of the system.
    pub(super) roots: Option<PathBuf>,
    /// The files of the certificate and of its key.
    pub(super) identity: Option<(PathBuf, PathBuf)>,
    pub(super) has_key_password: bool,
    pub(super) revocations: Option<PathBuf>,
    pub(super) revocations_dir: Option<PathBuf>,
    /// True if the handshake begins without a request in PostgreSQL's protocol.
    pub(super) is_direct: bool,
    pub(super) omits_name: bool,
    pub(super) needs_version_1_3: bool,
    /// True if the certificate must have the host as its common name, since that is no name of DNS. Cloud SQL has
    /// names such as `project:instance`.
    pub(super) needs_common_name: bool,
}

/// The value of `sslmode`, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mode {
    #[default]
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

impl TlsSettings {
    /// Blocks, since it looks for the files in `~/.postgresql`.
    ///
    /// # Errors
    /// When parameters are invalid, or contradict each other.
    pub(crate) fn new(given: &Parameters, hosts: &[Host]) -> Result<Self, String> {
        let is_system = given.text("sslrootcert")? == Some("system");
        let mode = mode(given, is_system)?;
        let is_direct = given.one_of("sslnegotiation", &["postgres", "direct"])? == Some("direct");
        if is_direct && mode < Mode::Require {
            return Err(given.wrong("sslnegotiation", "needs at least `sslmode=require`"));
        }
        let (min, max) = versions(given)?;
        // As in libpq: a Unix socket needs no TLS.
        if mode == Mode::Disable || hosts.iter().all(Host::is_socket) {
            return Ok(Self::default());
        }
        if max < 3 {
            return Err(given.wrong("ssl_max_protocol_version", "is not supported below `TLSv1.3`"));
        }
        // As in libpq, a CA that is given is used for `require` too.
        let roots = file(given, "sslrootcert", "root.crt")?;
        let roots = if mode >= Mode::Require && !is_system { roots } else { None };
        if mode >= Mode::VerifyCa && roots.is_none() && !is_system {
            return Err(
                "`sslmode=verify-ca` and `verify-full` need the certificate of the CA: add `sslrootcert=FILE`, or \
                 `sslrootcert=system` for the CAs of the system"
                    .to_owned(),
            );
        }
        let revocations_dir = given.path("sslcrldir")?;
        let revocations = if revocations_dir.is_some() || is_system {
            given.path("sslcrl")?
        } else {
            file(given, "sslcrl", "root.crl")?
        };
        Ok(Self {
            mode,
            roots,
            identity: identity(given)?,
            has_key_password: given.text("sslpassword")?.is_some(),
            revocations,
            revocations_dir,
            is_direct,
            omits_name: given.text("sslsni")?.is_some_and(|value| !value.starts_with('1')),
            needs_version_1_3: min == 3,
            needs_common_name: mode == Mode::VerifyFull
                && hosts.iter().all(|host| ServerName::try_from(&*host.name).is_err()),
        })
    }

    /// What the handshake verifies.
    pub(super) fn verify(&self) -> Verify {
        match self.mode {
            Mode::VerifyFull if !self.needs_common_name => Verify::Full,
            Mode::VerifyFull => Verify::Issuer,
            _ if self.roots.is_some() => Verify::Issuer,
            _ => Verify::Nothing,
        }
    }
}

fn mode(given: &Parameters, is_system: bool) -> Result<Mode, String> {
    let names = ["disable", "allow", "prefer", "require", "verify-ca", "verify-full"];
    Ok(match (given.one_of("sslmode", &names)?, is_system) {
        (Some("verify-full"), _) | (None, true) => Mode::VerifyFull,
        (_, true) => {
            return Err(
                "`sslrootcert=system` needs `sslmode=verify-full`: anyone can get a certificate of a public CA, so \
                 the name must be checked"
                    .to_owned(),
            );
        }
        (Some("disable"), _) => Mode::Disable,
        (Some("allow"), _) => Mode::Allow,
        (Some("require"), _) => Mode::Require,
        (Some("verify-ca"), _) => Mode::VerifyCa,
        _ => Mode::Prefer,
    })
}

/// The least and the highest minor version of TLS 1.
fn versions(given: &Parameters) -> Result<(usize, usize), String> {
    let version = |keyword, default| {
        let Some(text) = given.text(keyword)? else { return Ok(default) };
        let names = ["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"];
        let found = names.iter().position(|name| name.eq_ignore_ascii_case(text));
        found.ok_or_else(|| given.wrong(keyword, "must be `TLSv1.2` or `TLSv1.3`"))
    };
    Ok((version("ssl_min_protocol_version", 2)?, version("ssl_max_protocol_version", 3)?))
}

fn identity(given: &Parameters) -> Result<Option<(PathBuf, PathBuf)>, String> {
    if given.one_of("sslcertmode", &["allow", "disable"])? == Some("disable") {
        return Ok(None);
    }
    let certificate = file(given, "sslcert", "postgresql.crt")?;
    match (certificate, file(given, "sslkey", "postgresql.key")?) {
        (Some(certificate), Some(key)) => Ok(Some((certificate, key))),
        (None, _) if given.text("sslkey")?.is_none() => Ok(None),
        _ => Err("`sslcert` and `sslkey` belong together".to_owned()),
    }
}

/// The file that `keyword` names, or else `default` in `~/.postgresql` if that exists.
fn file(given: &Parameters, keyword: &str, default: &str) -> Result<Option<PathBuf>, String> {
    let default = || given.in_home(&format!(".postgresql/{default}")).filter(|file| file.exists());
    Ok(given.path(keyword)?.or_else(default))
}
