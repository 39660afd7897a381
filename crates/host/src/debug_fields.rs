//! `Debug` for types with fields that are secret, large or not `Debug` themselves.

/// Implements `Debug` with only the listed fields, as in `debug_fields!(Lock { path, .. })`.
#[doc(hidden)]
#[macro_export]
macro_rules! debug_fields {
    ($name:ident $(<$($parameter:ident),+>)? { $($field:ident,)* .. }) => {
        impl $(<$($parameter),+>)? ::std::fmt::Debug for $name $(<$($parameter),+>)? {
            fn fmt(&self, f: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
                f.debug_struct(stringify!($name))
                    $(.field(stringify!($field), &self.$field))*
                    .finish_non_exhaustive()
            }
        }
    };
}

#[cfg(test)]
mod tests {
    struct Login<T> {
        user: &'static str,
        _password: T,
    }

    debug_fields!(Login<T> { user, .. });

    #[test]
    fn only_the_listed_fields_are_shown() {
        let login = Login { user: "ann", _password: "secret" };
        assert_eq!(format!("{login:?}"), r#"Login { user: "ann", .. }"#);
    }
}
