use super::*;

const CLUSTER: ClusterId = ClusterId(7);
const BLOCK: Digest = Digest([9; 32]);

fn public_keys() -> BTreeMap<NodeId, [u8; 32]> {
    (1..=4).map(|id| (NodeId(id.into()), Ed25519::public_key([id; 32]))).collect()
}

fn keyring(cluster: ClusterId, id: u8) -> Keyring {
    let scheme = Ed25519::new(cluster, &public_keys()).unwrap();
    let scheme = scheme.with_secret(NodeId(id.into()), [id; 32]).unwrap();
    Keyring::new(NodeId(id.into()), scheme, EnabledBug::none())
}

#[test]
fn a_signature_holds_only_for_its_signer_kind_view_block_and_cluster() {
    let (view, block) = (5.into(), BLOCK);
    let vote = keyring(CLUSTER, 1).vote(Statement::Notarize { view, block }).unwrap();
    let mut receiver = keyring(CLUSTER, 2);
    assert_eq!(receiver.check(&Message::Vote(vote)), Ok(()));
    for forged in [
        Vote { signer: NodeId(3), ..vote },
        Vote { signer: NodeId(5), ..vote },
        Vote { statement: Statement::Finalize { view, block }, ..vote },
        Vote { statement: Statement::Notarize { view: 6.into(), block }, ..vote },
        Vote { statement: Statement::Notarize { view, block: Digest::default() }, ..vote },
        Vote { signature: Signature::default(), ..vote },
        keyring(ClusterId(8), 1).vote(vote.statement).unwrap(),
    ] {
        let expected = Forgery::Signature { signer: forged.signer, statement: forged.statement };
        assert_eq!(receiver.check(&Message::Vote(forged)), Err(expected));
    }
    assert_eq!(receiver.check(&Message::Vote(vote)), Ok(()));
}

#[test]
fn evidence_is_checked_with_the_public_keys_alone() {
    let public = Ed25519::new(CLUSTER, &public_keys()).unwrap();
    let (view, block, mut liar) = (5.into(), BLOCK, keyring(CLUSTER, 3));
    let statements = [Statement::Nullify { view }, Statement::Finalize { view, block }];
    let [nullify, finalize] = statements.map(|statement| liar.vote(statement).unwrap());
    assert_eq!(Evidence { votes: [nullify, finalize] }.verify(&public), Ok(NodeId(3)));
    let notarize = liar.vote(Statement::Notarize { view, block }).unwrap();
    let honest = Evidence { votes: [nullify, notarize] };
    assert_eq!(honest.verify(&public), Err(Forgery::NoContradiction));
    let framed = Evidence { votes: [nullify, Vote { statement: statements[1], ..notarize }] };
    assert!(matches!(framed.verify(&public), Err(Forgery::Signature { .. })));
    assert_eq!(public.sign(b"anything"), None);
}

#[test]
fn unusable_keys_are_refused_by_name() {
    let with = |id, key| {
        let mut keys = public_keys();
        keys.insert(NodeId(id), key);
        Ed25519::new(CLUSTER, &keys).map(drop)
    };
    assert_eq!(with(4, Ed25519::public_key([2; 32])), Err(KeyError::Shared(NodeId(2), NodeId(4))));
    // No point of the curve has the y coordinate 2.
    let mut off_curve = [0; 32];
    off_curve[0] = 2;
    assert_eq!(with(3, off_curve), Err(KeyError::Malformed(NodeId(3))));
    let scheme = Ed25519::new(CLUSTER, &public_keys()).unwrap();
    assert_eq!(scheme.with_secret(NodeId(1), [2; 32]).err(), Some(KeyError::Foreign(NodeId(1))));
}
