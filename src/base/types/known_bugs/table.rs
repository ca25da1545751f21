//! The form in which the other files list their bugs.

/// Description of a known bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BugDescription {
    /// The bug, and the harm that it causes.
    pub what: &'static str,
    /// Rule that it violates.
    pub rule: &'static str,
    /// Source of the rule.
    pub section: &'static str,
    /// Systems that had the bug.
    pub seen: &'static str,
}

/// Entry of a bug in the table.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    pub number: u32,
    /// Name on the command line.
    pub slug: &'static str,
    pub text: BugDescription,
}

/// Declares the bugs of one subject. The section and the systems after the subject's name apply to
/// each bug that names none of its own.
macro_rules! family {
    (
        $(#[$attribute:meta])* $family:ident in $all_section:literal seen $all_seen:literal;
        $($number:literal $name:ident $slug:literal $what:literal rule $rule:literal
          $(in $section:literal)? $(seen $seen:literal)?,)*
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum $family {
            $(#[doc = $what] $name,)*
        }

        impl $family {
            /// All bugs of this kind.
            pub const ALL: &'static [$family] = &[$($family::$name,)*];

            /// Returns its name on the command line.
            pub fn slug(self) -> &'static str {
                self.row().slug
            }

            /// Returns its entry in the table.
            pub fn row(self) -> crate::known_bugs::table::Row {
                match self {
                    $($family::$name => crate::known_bugs::table::Row {
                        number: $number,
                        slug: $slug,
                        text: crate::known_bugs::table::BugDescription {
                            what: $what,
                            rule: $rule,
                            section: [$($section,)? $all_section][0],
                            seen: [$($seen,)? $all_seen][0],
                        },
                    },)*
                }
            }
        }
    };
}

/// Declares the enum that unites the families.
macro_rules! known_bugs {
    ($($variant:ident($family:ident),)*) => {
        /// Any known bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum KnownBug {
            $($variant($family),)*
        }

        impl KnownBug {
            pub fn all() -> impl Iterator<Item = KnownBug> {
                std::iter::empty()$(.chain($family::ALL.iter().copied().map(KnownBug::from)))*
            }

            pub fn row(self) -> Row {
                match self { $(KnownBug::$variant(bug) => bug.row(),)* }
            }
        }

        $(impl From<$family> for KnownBug {
            #[inline]
            fn from(bug: $family) -> KnownBug {
                KnownBug::$variant(bug)
            }
        })*
    };
}
