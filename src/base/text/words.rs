//! Enums whose variants each have one word.

/// Implements `as_str`, `Display` and `FromStr` for such an enum.
#[macro_export]
macro_rules! impl_words {
    ($name:ident: $($variant:ident = $word:literal),*) => {
        impl $name {
            /// Returns the variant's word in files and on command lines.
            pub fn as_str(self) -> &'static str {
                match self { $($name::$variant => $word,)* }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl std::str::FromStr for $name {
            type Err = String;

            fn from_str(text: &str) -> Result<$name, String> {
                match text {
                    $($word => Ok($name::$variant),)*
                    _ => Err(format!("`{text}` is not one of {}", [$($word),*].join(", "))),
                }
            }
        }
    };
}
