use serde::de::{DeserializeSeed, MapAccess, SeqAccess};

use super::map_key::MapKey;
use super::{Error, SettingDeserializer};
use crate::entry::SettingKey;
use crate::reader::{FoundValue, SettingReader};

/// A field of a struct, an entry of a map, or an item of a list.
pub(super) struct Child {
    pub(super) key: SettingKey,
    pub(super) may_be_file: bool,
    /// The value of an item of a list of values.
    pub(super) found: Option<FoundValue>,
}

impl Child {
    pub(super) fn at(key: SettingKey) -> Self {
        Self { key, may_be_file: false, found: None }
    }
}

pub(super) struct Children<'r, 'a> {
    reader: &'r mut SettingReader<'a>,
    rest: std::vec::IntoIter<Child>,
}

impl<'r, 'a> Children<'r, 'a> {
    pub(super) fn new(reader: &'r mut SettingReader<'a>, children: Vec<Child>) -> Self {
        Self { reader, rest: children.into_iter() }
    }

    fn next<'de, S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        let Some(Child { key, may_be_file, found }) = self.rest.next() else { return Ok(None) };
        let place = SettingDeserializer {
            found,
            ..SettingDeserializer::new(self.reader, key, may_be_file)
        };
        place.run(|place| seed.deserialize(place)).map(Some)
    }
}

/// After an error the other children are not read, so their keys cannot be checked.
impl Drop for Children<'_, '_> {
    fn drop(&mut self) {
        for Child { key, may_be_file, .. } in &mut self.rest {
            self.reader.unread.extend(may_be_file.then(|| key.of_file()));
            self.reader.unread.push(key);
        }
    }
}

impl<'de> MapAccess<'de> for Children<'_, '_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let name = self.rest.as_slice().first().and_then(|child| child.key.names.last());
        name.map(|name| seed.deserialize(MapKey(name))).transpose()
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        Ok(self.next(seed)?.expect("a value follows its key"))
    }
}

impl<'de> SeqAccess<'de> for Children<'_, '_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.next(seed)
    }
}
