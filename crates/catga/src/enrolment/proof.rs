//! The signature of a join request by its token.

use ring::signature::{ED25519, Ed25519KeyPair, UnparsedPublicKey};

use super::Base64;

/// Separates these signatures from others by the same key.
const LABEL: &[u8] = b"catga join 1";

/// The signed parts of a join request.
#[derive(Clone, Copy, Debug)]
pub(super) struct SignedFields<'a> {
    pub(super) cluster: &'a str,
    pub(super) name: &'a str,
    pub(super) node_key: &'a Base64<32>,
}

impl SignedFields<'_> {
    /// Signs the fields with the private key of the token.
    pub(super) fn sign(&self, token: &Ed25519KeyPair) -> Base64<64> {
        let signature = token.sign(&self.bytes());
        Base64(signature.as_ref().try_into().expect("a signature of Ed25519 has 64 bytes"))
    }

    /// Verifies a signature of `token`.
    pub(super) fn verify(&self, token: &Base64<32>, signature: &Base64<64>) -> bool {
        UnparsedPublicKey::new(&ED25519, token.0).verify(&self.bytes(), &signature.0).is_ok()
    }

    /// Prefixes each field with its length, so that the encoding is unambiguous.
    fn bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let parts = [LABEL, self.cluster.as_bytes(), self.name.as_bytes(), &self.node_key.0];
        for part in parts {
            bytes.extend_from_slice(&(part.len() as u64).to_be_bytes());
            bytes.extend_from_slice(part);
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use ring::signature::KeyPair;

    use super::*;

    #[test]
    fn a_signature_is_valid_only_for_its_statement() {
        let token = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).expect("a seed");
        let public = Base64(token.public_key().as_ref().try_into().expect("32 bytes"));
        let key = Base64([1; 32]);
        let other = Base64([2; 32]);
        let statement = SignedFields { cluster: "shop", name: "node4", node_key: &key };
        let signature = statement.sign(&token);
        assert!(statement.verify(&public, &signature));
        for changed in [
            SignedFields { cluster: "shed", ..statement },
            SignedFields { name: "node5", ..statement },
            SignedFields { node_key: &other, ..statement },
            SignedFields { cluster: "shopn", name: "ode4", ..statement },
        ] {
            assert!(!changed.verify(&public, &signature), "{changed:?}");
        }
        assert!(!statement.verify(&other, &signature));
        let mut tampered = signature;
        tampered.0[3] ^= 1;
        assert!(!statement.verify(&public, &tampered));
    }
}
