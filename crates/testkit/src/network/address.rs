use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::machine::MachineId;
use super::names::DEAD_ADDRESS;
use super::state::NetworkState;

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

impl NetworkState {
    /// The machine at `ip`, as seen from `from`; None if packets to it are dropped.
    pub(super) fn locate(&self, from: MachineId, ip: IpAddr) -> io::Result<Option<MachineId>> {
        if ip.is_loopback() {
            return Ok(Some(from));
        }
        let machine = self.machines.iter().position(|machine| machine.ip == ip);
        if machine.is_none() && ip != DEAD_ADDRESS && !self.left_ips.iter().any(|left| *left == ip)
        {
            let what = format!("no machine of this network has the address {ip}");
            return Err(io::Error::new(io::ErrorKind::NotFound, what));
        }
        Ok(machine)
    }

    /// The address of a port of a machine.
    pub(super) fn address_of(&self, machine: MachineId, port: u16) -> SocketAddr {
        (self.machines[machine].ip, port).into()
    }
}
