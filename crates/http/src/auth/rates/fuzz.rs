use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use axum::extract::ConnectInfo;
use axum::http::{HeaderValue, Request};
use catga_fuzz::Choices;

use super::{Network, Proxies};

#[test]
fn a_client_cannot_choose_its_address() {
    catga_fuzz::target!(10_000, 128, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let _ = choices.text(20).parse::<Network>();
        let length = 2 + choices.below(31);
        let network: Network = format!("200.1.2.3/{length}").parse().expect("a network");
        let proxy = SocketAddr::from(([200, 1, 2, 3], 1));
        assert!(
            network.contains(Ipv4Addr::from_bits(0xc801_0203 ^ ((1 << (32 - length)) - 1)).into())
        );
        assert!(!network.contains(Ipv4Addr::from_bits(0xc801_0203 ^ (1 << (32 - length))).into()));

        let subnet = Ipv6Addr::new(0x2001, 0xdb8, choices.byte().into(), 1, 0, 0, 0, 0);
        let (client, counted): (IpAddr, IpAddr) = match choices.flip() {
            true => (
                Ipv6Addr::from_bits(subnet.to_bits() | u128::from(choices.number())).into(),
                subnet.into(),
            ),
            false => (Ipv4Addr::new(9, 9, 9, 9).to_ipv6_mapped().into(), [9, 9, 9, 9].into()),
        };
        let mut request = Request::new(()).into_parts().0;
        let mut forwarded = b"8.8.8.8, 200.1.2.3".to_vec();
        choices.change(&mut forwarded);
        let peer = match choices.byte() % 3 {
            0 => SocketAddr::new(client, 1),
            1 => {
                forwarded.extend(format!(", {client}").bytes());
                proxy
            }
            _ => {
                forwarded.extend(format!(",{},{proxy}", SocketAddr::new(client, 1)).bytes());
                proxy
            }
        };
        let Ok(forwarded) = HeaderValue::from_bytes(&forwarded) else { return };
        request.headers.append("x-forwarded-for", HeaderValue::from_static("7.7.7.7"));
        request.headers.append("x-forwarded-for", forwarded);
        request.extensions.insert(ConnectInfo(peer));
        assert_eq!(Proxies(vec![network]).client(&request), Some(counted));
    });
}
