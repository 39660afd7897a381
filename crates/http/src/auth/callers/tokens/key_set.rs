//! The public keys of an issuer (RFC 7517), and the signatures that they verify (RFC 7518, 3; RFC 8037).

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde::Deserialize;
use serde_json::Value;

use super::issuers::may_sign;
use super::jwt::Jwt;

/// Limits the work for a token that names no key.
const KEYS_MAX: usize = 64;

const ALGORITHMS: [&str; 10] =
    ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA", "Ed25519"];

#[derive(Debug, PartialEq, Eq)]
pub(super) struct KeySet(Vec<Key>);

#[derive(Debug, PartialEq, Eq)]
struct Key {
    id: Option<String>,
    /// The only algorithm that it may be used with.
    algorithm: Option<String>,
    /// The issuer for which it signs, if the set is for several.
    issuer: Option<String>,
    public: PublicKey,
}

/// Symmetric keys are not supported: a service that can verify such a token can also forge one.
#[derive(Debug, PartialEq, Eq)]
enum PublicKey {
    Rsa {
        n: Vec<u8>,
        e: Vec<u8>,
    },
    /// An uncompressed point. `P384` has the same format.
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

impl KeySet {
    /// Parses the signing keys, and ignores other keys (RFC 7517, 5).
    ///
    /// # Errors
    /// When `json` is no key set, or has too many keys.
    pub(super) fn parse(json: &[u8]) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Document {
            keys: Vec<Value>,
        }
        let document: Document = serde_json::from_slice(json)
            .map_err(|_| "it is not a key set (JWKS), which is JSON with a list `keys`")?;
        let keys: Vec<_> = document.keys.iter().filter_map(Key::read).collect();
        match keys.len() {
            0..=KEYS_MAX => Ok(Self(keys)),
            count => Err(format!("the key set has {count} keys, and the limit is {KEYS_MAX}")),
        }
    }

    /// # Errors
    /// When it has no usable key.
    pub(super) fn check(&self) -> Result<(), String> {
        if self.0.is_empty() {
            Err("the key set has no RSA, P-256, P-384 or Ed25519 key for signatures".into())
        } else {
            Ok(())
        }
    }

    /// True if a key may have signed `jwt`, so that [`verify`](Self::verify) is costly.
    pub(super) fn has_key_of(&self, jwt: &Jwt<'_>) -> bool {
        self.0.iter().any(|key| key.is_named_by(jwt))
    }

    /// # Errors
    /// When no key of the issuer verifies the signature.
    pub(super) fn verify(&self, jwt: &Jwt<'_>) -> Result<(), String> {
        check_algorithm(jwt)?;
        let mut named = self.0.iter().filter(|key| key.is_named_by(jwt)).peekable();
        if named.peek().is_none() {
            return Err("the issuer does not publish the key of the token (`kid`)".to_owned());
        }
        if named.any(|key| key.has_signed(jwt)) {
            Ok(())
        } else {
            Err("the signature of the token is invalid".to_owned())
        }
    }
}

pub(super) fn check_algorithm(jwt: &Jwt<'_>) -> Result<(), String> {
    if ALGORITHMS.contains(&jwt.algorithm.as_str()) {
        Ok(())
    } else {
        Err(format!("the token must be signed with one of {}", ALGORITHMS.join(", ")))
    }
}

impl Key {
    fn is_named_by(&self, jwt: &Jwt<'_>) -> bool {
        jwt.key_id.is_none() || self.id.is_none() || self.id == jwt.key_id
    }

    fn read(jwk: &Value) -> Option<Self> {
        let text = |name: &str| jwk.get(name)?.as_str();
        // Some issuers pad, or use the standard alphabet.
        let bytes = |name: &str| {
            let text = text(name)?.trim_end_matches('=').replace('+', "-").replace('/', "_");
            URL_SAFE_NO_PAD.decode(text).ok()
        };
        // Some issuers prepend a zero byte to a number whose top bit is set (RFC 7518, 6.3.1.1).
        let number = |name: &str| -> Option<Vec<u8>> {
            Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect())
        };
        // Some issuers do not pad a coordinate to the size of the curve (RFC 7518, 6.2.1.2).
        let coordinate = |name: &str, size: usize| {
            let number = number(name)?;
            Some([vec![0; size.checked_sub(number.len())?], number].concat())
        };
        let point = |size| Some([vec![4], coordinate("x", size)?, coordinate("y", size)?].concat());
        // .NET writes an empty list for none.
        let operations =
            jwk.get("key_ops").and_then(Value::as_array).filter(|list| !list.is_empty());
        if text("use").is_some_and(|purpose| purpose != "sig")
            || operations.is_some_and(|list| !list.iter().any(|operation| operation == "verify"))
        {
            return None;
        }
        let public = match (text("kty")?, text("crv")) {
            ("RSA", _) => PublicKey::Rsa { n: number("n")?, e: number("e")? },
            ("EC", Some("P-256")) => PublicKey::P256(point(32)?),
            ("EC", Some("P-384")) => PublicKey::P384(point(48)?),
            ("OKP", Some("Ed25519")) => PublicKey::Ed25519(bytes("x")?),
            _ => return None,
        };
        let id = text("kid").map(str::to_owned);
        let algorithm = text("alg").map(str::to_owned);
        Some(Self { id, algorithm, issuer: text("issuer").map(str::to_owned), public })
    }

    fn has_signed(&self, jwt: &Jwt<'_>) -> bool {
        if self.algorithm.as_ref().is_some_and(|own| *own != jwt.algorithm)
            || self.issuer.as_ref().is_some_and(|own| !may_sign(own, &jwt.claims))
        {
            return false;
        }
        let message = jwt.signed.as_bytes();
        let signature = &*jwt.signature;
        let verify = |algorithm: &'static dyn VerificationAlgorithm, key: &[u8]| {
            UnparsedPublicKey::new(algorithm, key).verify(message, signature).is_ok()
        };
        match (&self.public, jwt.algorithm.as_str()) {
            (PublicKey::P256(key), "ES256") => verify(&signature::ECDSA_P256_SHA256_FIXED, key),
            (PublicKey::P384(key), "ES384") => verify(&signature::ECDSA_P384_SHA384_FIXED, key),
            (PublicKey::Ed25519(key), "EdDSA" | "Ed25519") => verify(&signature::ED25519, key),
            (PublicKey::Rsa { n, e }, algorithm) => {
                let parameters = match algorithm {
                    "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                RsaPublicKeyComponents { n, e }.verify(parameters, message, signature).is_ok()
            }
            _ => false,
        }
    }
}
