//! The kinds of cluster that kvctl works with.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The default of `kvctl cluster up`: a supervisor, and Raft over Unix sockets.
    Local,
    /// A local cluster with TCP, TLS and client certificates on every port.
    Tls,
    /// A local cluster with Simplex.
    Byzantine,
    /// Nodes without a supervisor, each on a loopback address of its own.
    Standalone,
    /// A real etcd under kvraft's supervisor.
    Etcd,
    /// A real etcd of which kvctl knows only the endpoints.
    ExternalEtcd,
}

impl Kind {
    pub const ALL: [Kind; 6] =
        [Kind::Local, Kind::Tls, Kind::Byzantine, Kind::Standalone, Kind::Etcd, Kind::ExternalEtcd];

    /// Returns the name in scripts and in the names of tests.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Local => "local",
            Kind::Tls => "tls",
            Kind::Byzantine => "byzantine",
            Kind::Standalone => "standalone",
            Kind::Etcd => "etcd",
            Kind::ExternalEtcd => "external_etcd",
        }
    }

    pub fn named(name: &str) -> Option<Kind> {
        Kind::ALL.into_iter().find(|kind| kind.name() == name)
    }

    pub fn is_etcd(self) -> bool {
        matches!(self, Kind::Etcd | Kind::ExternalEtcd)
    }

    pub fn is_supervised(self) -> bool {
        !matches!(self, Kind::Standalone | Kind::ExternalEtcd)
    }
}

/// Turns a function that takes a [`Kind`] into one test for each listed kind:
///
/// ```text
/// on_kinds!(a_watch_resumes: local, tls = "slow", external_etcd = "needs etcd");
/// ```
///
/// A text states the test's tier, as in `#[ignore = "slow"]`.
#[macro_export]
macro_rules! on_kinds {
    ($test:ident: $($kind:ident $(= $tier:literal)?),+ $(,)?) => {
        mod $test {
            $(
                #[test]
                $(#[ignore = $tier])?
                fn $kind() {
                    super::$test($crate::support::Kind::named(stringify!($kind)).unwrap());
                }
            )+
        }
    };
}
