use crate::{SqlValue, ToSqlValue};

/// The values of a query: `()`, a tuple such as `(sku, 10)`, an array, or a `Vec` for any number of them.
///
/// To pass a list as one value, put it into a tuple: `(tags,)`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the values of a query",
    note = "write a tuple: `()` for none, `(sku,)` for one, `(sku, 10)` for two"
)]
pub trait SqlParams {
    /// Returns the values in order: the first one is `$1`.
    fn into_values(self) -> Vec<SqlValue>;
}

impl SqlParams for () {
    fn into_values(self) -> Vec<SqlValue> {
        Vec::new()
    }
}

impl<T: ToSqlValue> SqlParams for Vec<T> {
    fn into_values(self) -> Vec<SqlValue> {
        self.iter().map(T::to_sql_value).collect()
    }
}

impl<T: ToSqlValue, const N: usize> SqlParams for [T; N] {
    fn into_values(self) -> Vec<SqlValue> {
        self.iter().map(T::to_sql_value).collect()
    }
}

macro_rules! tuples {
    ($($name:ident $index:tt),*) => {
        impl<$($name: ToSqlValue),*> SqlParams for ($($name,)*) {
            fn into_values(self) -> Vec<SqlValue> {
                vec![$(self.$index.to_sql_value()),*]
            }
        }
    };
}

tuples!(A 0);
tuples!(A 0, B 1);
tuples!(A 0, B 1, C 2);
tuples!(A 0, B 1, C 2, D 3);
tuples!(A 0, B 1, C 2, D 3, E 4);
tuples!(A 0, B 1, C 2, D 3, E 4, F 5);
tuples!(A 0, B 1, C 2, D 3, E 4, F 5, G 6);
tuples!(A 0, B 1, C 2, D 3, E 4, F 5, G 6, H 7);
