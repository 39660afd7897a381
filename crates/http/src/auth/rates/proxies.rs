//! Finds the address of a client, also behind trusted proxies.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

use axum::extract::ConnectInfo;
use axum::http::request::Parts;

pub(crate) const EXPECTED_PROXY: &str =
    "it must be an IP address or a network, such as 10.0.0.7, 10.0.0.0/8 or fd00::/8";

/// The networks whose `X-Forwarded-For` is trusted.
#[derive(Clone, Debug, Default)]
pub(crate) struct Proxies(pub(crate) Vec<Network>);

/// A range of addresses. Those of IPv4 are mapped into IPv6.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Network {
    first: u128,
    mask: u128,
}

impl FromStr for Network {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (address, length) = match text.split_once('/') {
            Some((address, length)) => (address, Some(length)),
            None => (text, None),
        };
        let address: IpAddr = address.trim().parse().map_err(drop)?;
        let most: u32 = if address.is_ipv4() { 32 } else { 128 };
        let length = length.map_or(Ok(most), |length| length.trim().parse().map_err(drop))?;
        let mask = u128::MAX.checked_shl(most.checked_sub(length).ok_or(())?).unwrap_or(0);
        Ok(Self { first: bits(address) & mask, mask })
    }
}

impl Network {
    pub(super) fn contains(self, address: IpAddr) -> bool {
        bits(address) & self.mask == self.first
    }
}

fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

impl Proxies {
    /// The last address before the trusted proxies; none if the connection has no known address.
    ///
    /// Each proxy appends its peer to `X-Forwarded-For`, and earlier entries may be forged. An IPv6 address is
    /// truncated to its /64, since one client controls that whole range.
    pub(super) fn client(&self, request: &Parts) -> Option<IpAddr> {
        let ConnectInfo(peer) = request.extensions.get::<ConnectInfo<SocketAddr>>()?;
        let lists = request.headers.get_all("x-forwarded-for").iter().rev();
        let mut hops = lists.flat_map(|list| list.as_bytes().rsplit(|byte| *byte == b','));
        let mut client = peer.ip();
        while self.0.iter().any(|network| network.contains(client))
            && let Some(hop) = hops.next().and_then(hop)
        {
            client = hop;
        }
        Some(match client.to_canonical() {
            IpAddr::V6(client) => Ipv6Addr::from_bits(client.to_bits() >> 64 << 64).into(),
            client @ IpAddr::V4(_) => client,
        })
    }
}

/// Some proxies write a port, or brackets.
fn hop(text: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(text).ok()?.trim();
    let with_port = || text.parse().ok().map(|address: SocketAddr| address.ip());
    text.trim_matches(['[', ']']).parse().ok().or_else(with_port)
}
