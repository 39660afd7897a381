use std::fmt::Write;

use rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;

/// The scheme of URIs that name nodes.
const SCHEME: &str = "catga:";

/// Truncates names from certificates in error messages.
const SHOWN_CHARS: usize = 200;

/// The URI that names a node in its certificate: `catga://{cluster}/node/{node}`. All bytes but ASCII
/// letters, digits and `-._~` are percent-encoded, so that no two nodes have the same URI.
pub fn certificate_name(cluster: &str, node: &str) -> String {
    let mut name = "catga://".to_owned();
    encode(&mut name, cluster);
    name.push_str("/node/");
    encode(&mut name, node);
    name
}

fn encode(name: &mut String, part: &str) {
    for byte in part.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => {
                name.push(char::from(byte));
            }
            other => write!(name, "%{other:02X}").expect("writing to a String cannot fail"),
        }
    }
}

/// The nodes that a certificate names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CertificateNames(Vec<String>);

impl CertificateNames {
    /// Reads the names in `certificate`, whose signature was verified.
    ///
    /// # Errors
    /// Why the certificate cannot be parsed.
    pub(super) fn read(certificate: &CertificateDer<'_>) -> Result<Self, String> {
        let certificate = EndEntityCert::try_from(certificate);
        let certificate = certificate.map_err(|error| format!("it cannot be parsed: {error}"))?;
        let names = certificate.valid_uri_names().filter(|name| name.starts_with(SCHEME));
        Ok(Self(names.map(ToOwned::to_owned).collect()))
    }

    /// Checks that the certificate names exactly the node `name` of `cluster`.
    ///
    /// # Errors
    /// Which nodes it names instead.
    pub(crate) fn verify(&self, cluster: &str, name: &str) -> Result<(), String> {
        let expected = certificate_name(cluster, name);
        match &*self.0 {
            [only] if *only == expected => Ok(()),
            [] => Err(format!("it names no node instead of {expected}")),
            others => {
                let others = others.join(" and ").escape_default().to_string();
                let shown: String = others.chars().take(SHOWN_CHARS).collect();
                Err(format!("it names {shown} instead of {expected}"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_names_are_unique() {
        assert_eq!(certificate_name("order-cluster", "node1"), "catga://order-cluster/node/node1");
        let one = certificate_name("a/node/b", "c");
        let other = certificate_name("a", "b/node/c");
        assert_eq!(one, "catga://a%2Fnode%2Fb/node/c");
        assert_ne!(one, other);
        assert_ne!(certificate_name("a%2F", "b"), certificate_name("a/", "b"));
        assert_eq!(certificate_name("käse", ""), "catga://k%C3%A4se/node/");
    }
}
