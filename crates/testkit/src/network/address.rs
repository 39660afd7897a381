use std::io;
use std::net::{IpAddr, Ipv4Addr};

/// The host part of an address.
pub(super) enum AddressHost<'a> {
    Ip(IpAddr),
    /// A name for the name service.
    Name(&'a str),
}

/// Splits `address` into host and port.
pub(super) fn parts(address: &str) -> io::Result<(AddressHost<'_>, u16)> {
    let invalid = || {
        let what = format!("`{address}` is not an address such as node1:5001");
        io::Error::new(io::ErrorKind::InvalidInput, what)
    };
    let (name, port) = address.rsplit_once(':').ok_or_else(invalid)?;
    let host = match name.trim_matches(['[', ']']).parse() {
        Ok(ip) => AddressHost::Ip(ip),
        Err(_) if name == "localhost" => AddressHost::Ip(Ipv4Addr::LOCALHOST.into()),
        Err(_) => AddressHost::Name(name),
    };
    Ok((host, port.parse().map_err(|_| invalid())?))
}
