//! `Display` and `Debug` that consist of one format string.

/// Implements a formatting trait, as in `format_as!(Display for Queue, |queue| "queue {}", queue.name)`.
#[doc(hidden)]
#[macro_export]
macro_rules! format_as {
    ($format:ident for $type:ty, |$it:pat_param| $($arguments:tt)+) => {
        impl ::std::fmt::$format for $type {
            fn fmt(&self, f: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
                let $it = self;
                write!(f, $($arguments)+)
            }
        }
    };
}

#[cfg(test)]
mod tests {
    struct Queue(u8);

    format_as!(Display for Queue, |queue| "queue {}", queue.0);
    format_as!(Debug for Queue, |queue| "Queue({queue})");

    #[test]
    fn arguments_and_format_string_see_the_value() {
        assert_eq!(format!("{:?}", Queue(7)), "Queue(queue 7)");
    }
}
