//! Reads the address of a server, or those of the sentinels that know it.

mod address;
mod options;
mod url;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

use std::fmt;

pub(crate) use self::address::Address;
use self::options::Options;
use crate::tls::TlsSettings;

const FORMS: &str = "host:port or redis://user:password@host:port";

/// Where the server is, and how to log in. Neither `Display` nor `Debug` shows a password.
pub(crate) struct Location {
    /// The primary, or the sentinels of the `service`. At least one.
    pub(crate) addresses: Vec<Address>,
    pub(crate) service: Option<Service>,
    pub(crate) database: u16,
    pub(crate) login: Login,
    pub(crate) has_tls: bool,
    pub(crate) tls: TlsSettings,
}

/// A primary with its replicas, as sentinels know it.
pub(crate) struct Service {
    pub(crate) name: String,
    /// That of the sentinels.
    pub(crate) login: Login,
    /// True if the sentinels use TLS.
    pub(crate) has_tls: bool,
}

/// A user with a password. Each may be missing.
#[derive(Default, PartialEq, Eq)]
pub(crate) struct Login {
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
}

impl Location {
    /// Reads a URL, or `host:port` with the options of StackExchange.Redis.
    ///
    /// # Errors
    /// When the address is invalid. The error never quotes the text, which may contain a password.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let text = catga_host::trimmed(text);
        let options = match text.split_once("://").filter(|parts| !parts.0.contains([',', '='])) {
            Some((scheme, rest)) => url::read(scheme, rest),
            None => Options::from_list(text),
        };
        let location = options.and_then(Options::into_location);
        location.map_err(|why| format!("the address of Redis is invalid: {why}"))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.addresses.iter().map(Address::to_string)).join(","))?;
        if let Some(service) = &self.service {
            write!(f, "/{}", service.name)?;
        }
        if self.database == 0 { Ok(()) } else { write!(f, "/{}", self.database) }
    }
}

catga_host::format_as!(Debug for Location, |location| "{location}");
