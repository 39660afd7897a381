use std::fmt;

use catga_core::sorted::VecMap;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::aggregate::{JoinTokenAggregate, JoinTokenCreated, JoinTokenRedeemed};
use super::{Base64, EnrolmentError};
use crate::{EventMeta, projection};

/// How long an expired token is kept, so that it is reported as expired rather than unknown: a week.
const RETENTION_MS: u64 = 7 * 24 * 3600 * 1000;

/// The projection of valid and recently expired tokens. With it, nodes reject invalid requests without writing
/// to the journal.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct JoinTokens(#[serde(with = "AsMap")] Tokens);

type Tokens = VecMap<Base64<32>, JoinTokenAggregate>;

#[projection(name = "catga.join-tokens", version = 1, crate = "crate")]
impl JoinTokens {
    fn created(&mut self, event: &JoinTokenCreated, meta: &EventMeta) {
        let is_kept = |it: &JoinTokenAggregate| {
            it.status().expires_at.as_millis().saturating_add(RETENTION_MS) > meta.at.as_millis()
        };
        self.0.retain(|_, token| is_kept(token));
        self.0.insert(event.token, JoinTokenAggregate::created(event));
    }

    fn redeemed(&mut self, event: &JoinTokenRedeemed) {
        if let Some(token) = self.0.get_mut(&event.token) {
            token.redeemed(event);
        }
    }
}

impl JoinTokens {
    pub(super) fn find(&self, token: &Base64<32>) -> Result<&JoinTokenAggregate, EnrolmentError> {
        self.0.get(token).ok_or(EnrolmentError::Unknown)
    }
}

/// Checkpoints have the tokens as a map.
struct AsMap;

impl AsMap {
    fn serialize<S: Serializer>(tokens: &Tokens, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(tokens)
    }

    fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Tokens, D::Error> {
        deserializer.deserialize_map(Self)
    }
}

impl<'de> Visitor<'de> for AsMap {
    type Value = Tokens;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Tokens, M::Error> {
        let mut tokens = Tokens::new();
        while let Some((key, token)) = map.next_entry()? {
            tokens.insert(key, token);
        }
        Ok(tokens)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use catga_core::Format;

    use super::*;
    use crate::{MessagePack, Timestamp};

    #[test]
    fn tokens_are_stored_as_a_map() {
        let map = BTreeMap::from([Base64([2; 32]), Base64([1; 32])].map(|token| {
            let (name, expires_at) = ("node4".to_owned(), Timestamp::from_millis(7));
            let event = JoinTokenCreated { token, name, renews: false, expires_at };
            (token, JoinTokenAggregate::created(&event))
        }));
        let (mut stored, mut again) = (Vec::new(), Vec::new());
        MessagePack::encode(&map, &mut stored).expect("a map");
        let tokens: JoinTokens = MessagePack::decode(&stored).expect("the tokens");
        MessagePack::encode(&tokens, &mut again).expect("the tokens");
        assert_eq!(again, stored);
    }
}
