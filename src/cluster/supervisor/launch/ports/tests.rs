//! Tests of the rules for chosen ports and of their assignment to nodes.

use super::*;

#[test]
fn chosen_ports_enter_the_state_and_displace_assigned_ones() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = ClusterDirectory::at(temporary.path().join("a")).unwrap();
    let mut config = ClusterConfig::new("a".parse().unwrap(), 3);
    config.transport = Transport::Tcp;
    let mut state = StateFile::new(&config, &directory).unwrap();
    let taken = state.http.port();
    let ports = Ports {
        client: Some(PortList::Each(vec![taken, 2, 3])),
        peer: Some(PortList::From(4)),
        ..Ports::default()
    };
    state.nodes.get_mut(&NodeId(1)).unwrap().initialised = true;
    let peer = state.nodes[&NodeId(1)].peer.clone();
    ports.apply_to(&mut state).unwrap();
    assert_eq!(state.nodes[&NodeId(1)].grpc, Some(local(taken)));
    assert_ne!(state.http.port(), taken);
    assert_eq!(state.nodes[&NodeId(1)].peer, peer, "the address is in its log");
    assert_eq!(state.nodes[&NodeId(3)].peer, Address::Tcp(local(6)));
}

fn ports(text: &str) -> Result<Ports, String> {
    toml::from_str(text).map_err(|error| error.to_string())
}

#[test]
fn a_first_port_or_a_list_determines_the_port_of_each_node() {
    let read = ports("client = 2379\nhttp = [81, 91, 101]\nconsole = 8080").unwrap();
    assert_eq!(read.of(PortUse::Client, NodeId(3)), Some(local(2381)));
    assert_eq!(read.of(PortUse::Http, NodeId(3)), Some(local(101)));
    assert_eq!(read.of(PortUse::Http, NodeId(4)), None, "a node that was added later");
    assert_eq!(read.validate(Transport::Unix, 3), Ok(()));
    let text: String = read.keys().iter().map(|(key, it)| format!("{key} = {it}\n")).collect();
    assert_eq!(ports(&text).unwrap(), read);
    assert!(read.to_string().contains("--http-port 81,91,101 --console-port 8080"), "{read}");
    for list in ["2379", "81,91,101"] {
        assert_eq!(list.parse::<PortList>().unwrap().to_string(), list);
    }
    let other = Ports { client: Some(PortList::From(1)), ..Ports::default() };
    assert_eq!(read.replaced_by(&other), Ports { client: other.client.clone(), ..read });
}

#[test]
fn invalid_ports_are_refused_with_the_reason() {
    let wrong = |text: &str, transport| match ports(text) {
        Ok(ports) => ports.validate(transport, 3).unwrap_err(),
        Err(error) => error,
    };
    for (text, says) in [
        ("client = 0", "from 1 to 65535"),
        ("client = 70000", "from 1 to 65535"),
        ("client = \"a\"", "a port such as 2379"),
        ("client = [1, 2]", "names 2 ports for 3 nodes"),
        ("client = 65534", "beyond port 65535"),
        ("client = 2379\nhttp = 2380", "port 2380 would be used for"),
        ("console = 2381\nclient = 2379", "the console"),
        ("peer = 2380", "--transport tcp"),
        ("clint = 5", "unknown field"),
    ] {
        let why = wrong(text, Transport::Unix);
        assert!(why.contains(says), "{text}: {why}");
    }
    assert!(wrong("peer = 80\nnative = 82", Transport::Tcp).contains("port 82 would be"));
    for text in ["", "x", "0", "1,", "1,x", "99999"] {
        assert!(text.parse::<PortList>().is_err(), "{text}");
    }
}
