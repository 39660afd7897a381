use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use catga_raft::Address;

/// The address of a member: `http://host:port` or `host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberAddress {
    host: String,
    port: u16,
}

impl MemberAddress {
    /// Parses an address.
    ///
    /// # Errors
    /// When it is invalid: the reason.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let text = text.trim();
        // Scheme and host are case-insensitive (RFC 3986, 3.1 and 3.2.2).
        let after = |scheme: &str| {
            let (start, rest) = text.split_at_checked(scheme.len())?;
            start.eq_ignore_ascii_case(scheme).then_some(rest)
        };
        if after("https://").is_some() {
            return Err(
                "peers connect to the HTTP port: use http://, and enable TLS between peers with \
                 CLUSTER_TLS_CA",
            );
        }
        let rest = after("http://").unwrap_or(text);
        let rest = rest.strip_suffix('/').unwrap_or(rest);
        let (host, port) = rest
            .rsplit_once(':')
            .ok_or("it must be a host and a port, such as http://node1:5001")?;
        let port = match port.parse() {
            Ok(0) | Err(_) => return Err("its port must be a number from 1 to 65535"),
            Ok(port) => port,
        };
        let is_name = |c: char| c.is_ascii_alphanumeric() || "-._:[]".contains(c);
        if host.is_empty() || !host.chars().all(is_name) {
            return Err(
                "its host must be a name or an IP address, and the port must be the last part",
            );
        }
        Ok(Self { host: host.to_ascii_lowercase(), port })
    }

    pub(super) fn host(&self) -> &str {
        &self.host
    }

    pub(super) fn port(&self) -> u16 {
        self.port
    }

    /// Returns the member with the host `name`. A name without its domain must be unique.
    pub(super) fn find<'a>(members: &'a [Self], name: &str) -> Option<&'a Self> {
        let is_host = |member: &&Self| member.host().eq_ignore_ascii_case(name);
        let is_host_without_domain = |member: &&Self| {
            let label = member.host().split('.').next();
            label.is_some_and(|label| label.eq_ignore_ascii_case(name))
                && member.host().parse::<IpAddr>().is_err()
        };
        members.iter().find(is_host).or_else(|| {
            let mut named = members.iter().filter(is_host_without_domain);
            let first = named.next()?;
            named.next().is_none().then_some(first)
        })
    }

    /// Returns the IP address, or None if the host is a name.
    pub(crate) fn ip(&self) -> Option<IpAddr> {
        self.host.trim_matches(['[', ']']).parse().ok()
    }

    /// Returns the IP address if it is a loopback address.
    pub(super) fn loopback(&self) -> Option<IpAddr> {
        match &*self.host {
            "localhost" => Some(Ipv4Addr::LOCALHOST.into()),
            _ => self.ip().filter(IpAddr::is_loopback),
        }
    }

    pub(crate) fn address(&self) -> Address {
        self.to_string().into()
    }
}

impl fmt::Display for MemberAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed_in_all_notations() {
        let read = |text| MemberAddress::parse(text).map(|address| address.to_string());
        for text in ["HTTP://Node1:5001", "node1:5001", " http://node1:5001/ "] {
            assert_eq!(read(text), Ok("node1:5001".to_owned()), "{text}");
        }
        assert_eq!(read("http://[::1]:80"), Ok("[::1]:80".to_owned()));
        for text in ["", "node1", "node1:0", "node1:70000", "http://node1:5001/path", ":5001"] {
            assert!(read(text).is_err(), "{text}");
        }
        assert!(read("HTTPS://node1:5001").is_err_and(|why| why.contains("http")));
    }

    #[test]
    fn a_member_is_found_by_its_host_with_or_without_its_domain() {
        let members = ["pod-0.a:1", "pod-1.a:1", "pod-1.b:1", "10.0.0.1:1"];
        let members = members.map(|text| MemberAddress::parse(text).expect("an address"));
        let named = |name| MemberAddress::find(&members, name).map(ToString::to_string);
        assert_eq!(named("Pod-0").as_deref(), Some("pod-0.a:1"));
        assert_eq!(named("pod-1.b").as_deref(), Some("pod-1.b:1"));
        assert_eq!([named("pod-1"), named("a"), named("10")], [None, None, None]);
    }

    #[test]
    fn only_loopback_addresses_are_local() {
        let loopback = |text| {
            let address = MemberAddress::parse(text).expect("an address");
            address.loopback().map(|ip| ip.to_string())
        };
        for (text, ip) in [
            ("localhost:1", "127.0.0.1"),
            ("127.0.0.1:1", "127.0.0.1"),
            ("127.0.0.2:1", "127.0.0.2"),
            ("[::1]:1", "::1"),
        ] {
            assert_eq!(loopback(text).as_deref(), Some(ip));
        }
        assert_eq!((loopback("node1:1"), loopback("10.0.0.1:1")), (None, None));
    }
}
