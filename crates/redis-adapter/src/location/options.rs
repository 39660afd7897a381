use super::{Address, FORMS, Location, Login, Service};
use crate::tls::TlsSettings;

const SERVER_PORT: u16 = 6379;
const SENTINEL_PORT: u16 = 26379;

const KNOWN: &str = "the known options are user, password, defaultDatabase, ssl=true|false, sslHost, cacert, cert, \
                     key, serviceName, sentinelUser, sentinelPassword, sentinelSsl=true|false and abortConnect=false";

/// Usual options of StackExchange.Redis, redis-py and Lettuce that mean nothing here.
const TUNING: [&str; 14] = [
    "allowadmin",
    "asynctimeout",
    "clientname",
    "connectretry",
    "connecttimeout",
    "decoderesponses",
    "healthcheckinterval",
    "keepalive",
    "name",
    "protocol",
    "socketconnecttimeout",
    "sockettimeout",
    "synctimeout",
    "timeout",
];

/// What an address says, in either form.
#[derive(Default)]
pub(super) struct Options {
    pub(super) servers: Vec<String>,
    pub(super) login: Login,
    pub(super) database: u16,
    pub(super) has_tls: bool,
    pub(super) service: Option<String>,
    tls: TlsSettings,
    sentinel_login: Login,
    sentinel_has_tls: Option<bool>,
}

impl Options {
    /// Reads servers and `name=value`, which commas separate.
    pub(super) fn from_list(text: &str) -> Result<Self, String> {
        let mut options = Self::default();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            match part.split_once('=') {
                Some((name, value)) => options.set(name.trim(), value.trim())?,
                // It may be the rest of that password, and errors show the servers.
                None if [&options.login, &options.sentinel_login]
                    .iter()
                    .any(|login| login.password.is_some()) =>
                {
                    return Err(
                        "name the servers first; a password with a comma needs a URL".to_owned()
                    );
                }
                None => options.servers.push(part.trim_end_matches('/').to_owned()),
            }
        }
        Ok(options)
    }

    /// Clients differ in the case of the names, and in their underscores.
    pub(super) fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let text = present(value);
        let name = name.to_ascii_lowercase().replace('_', "");
        match (&*name, value.to_ascii_lowercase().parse::<bool>()) {
            ("user" | "username", _) => self.login.user = text,
            ("password", _) => self.login.password = text,
            ("defaultdatabase" | "database" | "db", _) => self.set_database(value)?,
            ("ssl", Ok(is_on)) => self.has_tls = is_on,
            ("sslhost", _) => self.tls.name = text,
            ("cacert" | "sslcacerts", _) => self.tls.roots = Some(value.into()),
            ("cert" | "sslcertfile", _) => self.tls.certificate = Some(value.into()),
            ("key" | "sslkeyfile", _) => self.tls.key = Some(value.into()),
            ("sslcertreqs", _) if ["required", "CERT_REQUIRED"].contains(&value) => {}
            ("sslcertreqs", _) => return Err("replace `ssl_cert_reqs` by `cacert=FILE`".to_owned()),
            ("servicename" | "sentinelmasterid", _) => self.service = text,
            ("sentineluser" | "sentinelusername", _) => self.sentinel_login.user = text,
            ("sentinelpassword", _) => self.sentinel_login.password = text,
            ("sentinelssl", Ok(is_on)) => self.sentinel_has_tls = Some(is_on),
            // A node always tries again when the server is down, and never chooses among primaries by a key.
            ("abortconnect", Ok(false)) => {}
            ("tiebreaker", _) if ["", "\"\""].contains(&value) => {}
            // Another name may be a part of a password.
            (name, _) if TUNING.contains(&name) => {
                return Err(format!("remove `{name}`: a node tunes its connections itself"));
            }
            _ => return Err(KNOWN.to_owned()),
        }
        Ok(())
    }

    pub(super) fn set_database(&mut self, text: &str) -> Result<(), &'static str> {
        let number = if text.is_empty() { Ok(0) } else { text.parse() };
        self.database = number.map_err(|_| "its database must be a number")?;
        Ok(())
    }

    pub(super) fn into_location(self) -> Result<Location, String> {
        let Self { servers, login, database, has_tls, tls, sentinel_login, .. } = self;
        let has_sentinel_options =
            sentinel_login != Login::default() || self.sentinel_has_tls.is_some();
        let sentinel_has_tls = self.sentinel_has_tls.unwrap_or(has_tls);
        let port = if self.service.is_some() { SENTINEL_PORT } else { SERVER_PORT };
        if servers.is_empty() {
            return Err(format!("it must name one host: write it as {FORMS}"));
        }
        if self.service.is_none() && (servers.len() > 1 || has_sentinel_options) {
            return Err("name one server, the primary, or add `serviceName=NAME` to its sentinels"
                .to_owned());
        }
        if !has_tls && !sentinel_has_tls && tls != TlsSettings::default() {
            return Err(
                "only rediss:// has options of TLS, or an address with `ssl=true`".to_owned()
            );
        }
        let addresses = servers.iter().map(|server| Address::parse(server, port));
        let service = self.service.map(|name| Service {
            name,
            login: sentinel_login,
            has_tls: sentinel_has_tls,
        });
        Ok(Location {
            addresses: addresses.collect::<Result<_, _>>()?,
            service,
            database,
            login,
            has_tls,
            tls,
        })
    }
}

pub(super) fn present(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
