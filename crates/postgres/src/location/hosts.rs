use std::fmt;
use std::net::IpAddr;
use std::path::Path;

use super::Parameters;

const DEFAULT_PORT: u16 = 5432;

/// One entry of the lists `host`, `hostaddr` and `port`.
#[derive(Clone, Debug)]
pub(crate) struct Host {
    /// A name, an IP address, or the directory of a socket.
    pub(crate) name: String,
    /// Takes the place of the lookup of `name`.
    pub(crate) address: Option<IpAddr>,
    pub(crate) port: u16,
}

impl Host {
    pub(super) fn all(given: &Parameters) -> Result<Vec<Self>, String> {
        let list = |keyword| {
            let items = given.text(keyword)?.into_iter().flat_map(|list| list.split(','));
            Ok::<_, String>(Vec::from_iter(items.map(str::trim)))
        };
        let names = list("host")?;
        let addresses = list("hostaddr")?;
        let ports = list("port")?;
        let count = names.len().max(addresses.len()).max(1);
        if ![names.len(), addresses.len()].iter().all(|length| [0, count].contains(length)) {
            return Err(given.wrong("hostaddr", "must have one address for each host"));
        }
        if ![0, 1, count].contains(&ports.len()) {
            return Err(given.wrong("port", "must have one number, or one for each host"));
        }
        let host = |index: usize| {
            let name = names.get(index).copied().filter(|name| !name.is_empty());
            let address = addresses.get(index).copied().filter(|address| !address.is_empty());
            let port = ports.get(index).or(ports.first()).copied().filter(|port| !port.is_empty());
            let port =
                port.map_or(Some(DEFAULT_PORT), |text| text.parse().ok().filter(|port| *port > 0));
            let host = Self {
                name: name.or(address).unwrap_or(default_host()).to_owned(),
                address: (address.map(str::parse).transpose())
                    .map_err(|_| given.wrong("hostaddr", "must be an IP address"))?,
                port: port
                    .ok_or_else(|| given.wrong("port", "must be a number from 1 to 65535"))?,
            };
            // Errors show the name, and a string with another syntax may have put a password into it.
            if host.name.contains(['=', ';']) && !Path::new(&host.name).exists() {
                Err(given.wrong("host", "is not a name: separate options by blanks"))
            } else {
                Ok(host)
            }
        };
        (0..count).map(host).collect()
    }

    /// True for a Unix socket, in the file system or, after an `@`, in the abstract namespace.
    pub(crate) fn is_socket(&self) -> bool {
        self.address.is_none() && self.name.starts_with(['/', '@'])
    }

    pub(super) fn in_password_file(&self) -> &str {
        if self.name == default_host() { "localhost" } else { &self.name }
    }
}

/// libpq has this compiled in: the distributions of Linux choose the first directory, and all others the second.
fn default_host() -> &'static str {
    let directories = ["/var/run/postgresql", "/tmp"];
    directories.into_iter().find(|dir| cfg!(unix) && Path::new(dir).is_dir()).unwrap_or("localhost")
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, port, .. } = self;
        if self.is_socket() && *port == DEFAULT_PORT {
            f.write_str(name)
        } else if !self.is_socket() && name.contains(':') {
            write!(f, "[{name}]:{port}")
        } else {
            write!(f, "{name}:{port}")
        }
    }
}
