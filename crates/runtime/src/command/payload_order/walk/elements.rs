//! Adds the elements of a sequence, a tuple, a struct or a map to the hash of their [`Compound`].

use std::any::type_name;

use serde::{Serialize, ser};

use super::{Compound, Stop};

/// Implements serde's traits for sequences, tuples and structs. For a struct, the hash of each field includes its name.
macro_rules! compounds {
    ($($trait:ident::$method:ident($($name:ident)?);)*) => {$(
        impl ser::$trait for Compound {
            type Ok = u64;
            type Error = Stop;

            #[inline]
            fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($name: &'static str,)?
                element: &T,
            ) -> Result<(), Stop> {
                let element = element.serialize(self.walk)?;
                $(
                    if self.walk.leaves_out::<T>(element) {
                        return Ok(());
                    }
                    let element = self.walk.named($name, element);
                )?
                self.add(element);
                Ok(())
            }

            #[inline]
            fn end(self) -> Result<u64, Stop> {
                self.finish()
            }
        }
    )*};
}

compounds! {
    SerializeSeq::serialize_element();
    SerializeTuple::serialize_element();
    SerializeTupleStruct::serialize_field();
    SerializeTupleVariant::serialize_field();
    SerializeStruct::serialize_field(name);
    SerializeStructVariant::serialize_field(name);
}

impl ser::SerializeMap for Compound {
    type Ok = u64;
    type Error = Stop;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Stop> {
        self.key = key.serialize(self.walk)?;
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Stop> {
        self.add(self.walk.pair(self.key, value.serialize(self.walk)?));
        Ok(())
    }

    fn serialize_entry<K: Serialize + ?Sized, V: Serialize + ?Sized>(
        &mut self,
        key: &K,
        value: &V,
    ) -> Result<(), Stop> {
        let key = key.serialize(self.walk)?;
        let value = value.serialize(self.walk)?;
        // With `flatten`, serde writes a struct as a map. A real map passes a reference as its key, and never a `str`.
        let is_left_out = self.walk.leaves_out::<V>(value) && type_name::<K>() == "str";
        if !is_left_out {
            self.add(self.walk.pair(key, value));
        }
        Ok(())
    }

    fn end(self) -> Result<u64, Stop> {
        self.finish()
    }
}
