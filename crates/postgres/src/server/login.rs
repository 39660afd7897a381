//! Decides whether the driver may answer a server's request for authentication.

use std::io;

use crate::location::Parameters;

const METHODS: [&str; 7] = ["none", "password", "md5", "scram-sha-256", "gss", "sspi", "oauth"];

/// The methods that `require_auth` permits.
#[derive(Clone, Debug)]
pub(crate) struct Methods(Vec<&'static str>);

/// The state of one login.
pub(super) struct Login {
    methods: Methods,
    /// Why there is no password.
    missing: Option<String>,
    has_begun: bool,
}

/// Why a login was ended. It passes through the driver as the cause of an I/O error.
#[derive(Debug)]
pub(super) struct Refused(pub(super) String);

impl Methods {
    pub(crate) fn new(given: &Parameters) -> Result<Self, String> {
        let Some(list) = given.text("require_auth")? else { return Ok(Self(METHODS.into())) };
        let sign = if list.starts_with('!') { "!" } else { "" };
        let named = list
            .split(',')
            .map(|item| item.strip_prefix(sign).filter(|method| METHODS.contains(method)));
        let named: Vec<_> = named.collect::<Option<_>>().ok_or_else(|| {
            let all = METHODS.join("`, `");
            given
                .wrong("require_auth", &format!("must list some of `{all}`, each or none with `!`"))
        })?;
        Ok(Self(
            METHODS
                .into_iter()
                .filter(|method| named.contains(method) == sign.is_empty())
                .collect(),
        ))
    }
}

impl Login {
    pub(super) fn new(methods: Methods, missing: Option<String>) -> Self {
        Self { methods, missing, has_begun: false }
    }

    /// Checks the body of a message `Authentication…`. The first names the method, and the driver checks the others.
    pub(super) fn check(&mut self, request: &[u8]) -> io::Result<()> {
        if std::mem::replace(&mut self.has_begun, true) {
            return Ok(());
        }
        let method = match request {
            [0, 0, 0, 0] => "none",
            [0, 0, 0, 3] => "password",
            [0, 0, 0, 5, ..] => "md5",
            [0, 0, 0, 9] => "sspi",
            [0, 0, 0, 10, names @ ..] if names.starts_with(b"OAUTHBEARER") => "oauth",
            [0, 0, 0, 10, ..] => "scram-sha-256",
            _ => "gss",
        };
        let why = match (method, self.missing.take()) {
            _ if !self.methods.0.contains(&method) => {
                format!("the server has chosen the method `{method}`, which `require_auth` forbids")
            }
            ("gss" | "sspi" | "oauth", _) => {
                format!("the server has chosen the method `{method}`, which is not supported")
            }
            ("none", _) | (_, None) => return Ok(()),
            (_, Some(missing)) => missing,
        };
        Err(io::Error::other(Refused(why)))
    }
}

catga_host::format_as!(Display for Refused, |refusal| "{}", refusal.0);

impl std::error::Error for Refused {}
