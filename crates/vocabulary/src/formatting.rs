//! Short forms of the impls of `Debug` and `Display`.

/// Implements `Debug` with some values, as in `debug_struct!([T] Step<T>, |it| id: it.id)`. The brackets have the generics.
#[doc(hidden)]
#[macro_export]
macro_rules! debug_struct {
    ($([$($generics:tt)+])? $name:ident$(<$($argument:tt),+>)? $(, |$it:pat_param| $($field:ident: $value:expr),+)?) => {
        impl$(<$($generics)+>)? ::std::fmt::Debug for $name$(<$($argument),+>)? {
            fn fmt(&self, f: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
                let mut fields = f.debug_struct(stringify!($name));
                $(let $it = self;
                $(fields.field(stringify!($field), &$value);)+)?
                fields.finish_non_exhaustive()
            }
        }
    };
}

/// Implements a formatting trait by one expression, as in `format_by!(Display for Tag, |tag, f| f.write_str(&tag.0))`.
#[doc(hidden)]
#[macro_export]
macro_rules! format_by {
    ($format:ident for $type:ty, |$it:pat_param, $f:ident| $write:expr) => {
        impl ::std::fmt::$format for $type {
            fn fmt(&self, $f: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
                let $it = self;
                $write
            }
        }
    };
}
