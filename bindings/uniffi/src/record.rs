//! Declares a uniffi record and its conversion from a core record with one list of fields.
//!
//! `uniffi::remote` needs identical field types, but Kotlin and Swift get every integer as `i64`.

use crate::number::shown;

/// Converts a field of a core record to its exported type.
pub(crate) trait Export<T> {
    fn export(self) -> T;
}

macro_rules! export {
    ($convert:path: $($source:ty => $target:ty),*) => {$(
        impl Export<$target> for $source {
            fn export(self) -> $target {
                $convert(self)
            }
        }
    )*};
}

export!(shown: u8 => i64, u16 => i64, u32 => i64, u64 => i64, usize => i64);
export!(Into::into: bool => bool, f64 => f64, String => String, Option<String> => Option<String>);
export!(Into::into: u8 => u8, kvcore::api::Tuning => crate::ring::Tuning);

impl<T, S: Export<T>> Export<Vec<T>> for Vec<S> {
    fn export(self) -> Vec<T> {
        self.into_iter().map(S::export).collect()
    }
}

/// Each field is read from the core's field of the same name, or from the one named after `=`.
macro_rules! record {
    (
        $(#[$doc:meta])* pub struct $name:ident from $source:ty {
            $($(#[$field_doc:meta])* pub $field:ident: $type:ty $(= $from:ident)?,)*
        }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Debug, uniffi::Record)]
        pub struct $name {
            $($(#[$field_doc])* pub $field: $type,)*
        }

        impl From<$source> for $name {
            fn from(source: $source) -> $name {
                type Source = $source;
                let Source { $($($from:)? $field,)* .. } = source;
                $name { $($field: $crate::record::Export::export($field),)* }
            }
        }

        impl $crate::record::Export<$name> for $source {
            fn export(self) -> $name {
                self.into()
            }
        }
    };
}

pub(crate) use record;
