use super::*;
use kvraft_storage::snapshot_format::SnapshotEncoder;

fn file(directory: &Path) -> PathBuf {
    let mut machine = StateMachine::new();
    (1..=9).for_each(|index| machine.skip(LogIndex(index)));
    let mark = SnapshotMetadata { index: LogIndex(9), term: Term(4), ..Default::default() };
    let (mut encoder, mut bytes) = SnapshotEncoder::begin(ClusterId(3), &mark);
    let mut all = std::mem::take(&mut bytes).to_vec();
    machine.snapshot().for_each(|part| all.extend(encoder.part(&part)));
    all.extend(encoder.end());
    let path = directory.join("backup");
    fs::write(&path, all).unwrap();
    path
}

fn restore(
    home: &Home,
    config: &ClusterConfig,
    path: &Path,
    progress: &mut dyn FnMut(String),
) -> Result<BackupInfo, BackupError> {
    check_destination(home, config)?;
    progress("reading and checking the snapshot".to_owned());
    let (info, machine) = load(path)?;
    create_cluster(home, config, &EngineSettings::default(), &mut |node| {
        progress(format!("writing the log of node {}", node.id));
        node.write_log(&machine, info.term)
    })?;
    Ok(info)
}

#[test]
fn a_cluster_is_restored_from_a_file_atomically() {
    let temporary = tempfile::tempdir().unwrap();
    let path = file(temporary.path());
    let home = Home::at(temporary.path().join("home")).unwrap();
    fs::create_dir(home.path()).unwrap();
    let config = ClusterConfig::new("new".parse().unwrap(), 3);
    let info = restore(&home, &config, &path, &mut |_| {}).unwrap();
    assert_eq!((info.index, info.term, info.cluster), (LogIndex(9), Term(4), ClusterId(3)));
    let directory = home.cluster(&config.name);
    let state = StateFile::read(&directory).unwrap().unwrap();
    assert!(state.nodes.values().all(|node| node.initialised && node.founder));
    for id in config.node_ids() {
        let identity = Identity { cluster: config.id, node: id };
        let held = offline_log::inspect(&directory.node(id).log_directory(), identity).unwrap();
        assert_eq!((held.last_index, held.last_term), (LogIndex(9), Term(4)));
        assert_eq!(held.configuration, state.members().configuration());
    }
    let again = restore(&home, &config, &path, &mut |_| {}).unwrap_err();
    assert!(matches!(again, BackupError::Exists { .. }), "{again}");
    assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1, "no staging directory is left");
}

#[test]
fn restoring_into_an_empty_directory_works_after_an_interrupted_attempt() {
    let temporary = tempfile::tempdir().unwrap();
    let path = file(temporary.path());
    let home = Home::at(temporary.path()).unwrap();
    let config = ClusterConfig::new("volume".parse().unwrap(), 1);
    let directory = home.cluster(&config.name);
    let notes = directory.path().join("notes");
    fs::create_dir_all(directory.path().join("lost+found")).unwrap();
    fs::write(&notes, "somebody's").unwrap();
    let refused = restore(&home, &config, &path, &mut |_| {}).unwrap_err();
    assert!(matches!(refused, BackupError::Occupied { .. }) && notes.exists(), "{refused}");
    // State after a restore that was killed while it moved the logs into place.
    fs::create_dir_all(directory.path().join(RESTORING).join("nodes/2")).unwrap();
    fs::create_dir_all(directory.node(NodeId(1)).log_directory()).unwrap();
    let refused = restore(&home, &config, &path, &mut |_| {}).unwrap_err();
    assert!(matches!(refused, BackupError::Occupied { .. }) && notes.exists(), "{refused}");
    fs::remove_file(&notes).unwrap();
    // A file that appears while the backup is being checked.
    let refused = restore(&home, &config, &path, &mut |_| fs::write(&notes, "new").unwrap());
    assert!(matches!(refused, Err(BackupError::Occupied { .. })) && notes.exists());
    fs::remove_file(&notes).unwrap();
    restore(&home, &config, &path, &mut |_| {}).unwrap();
    let state = StateFile::read_or_new(&config, &directory).unwrap();
    assert!(state.nodes[&NodeId(1)].initialised);
    assert!(!directory.path().join(RESTORING).exists());
    let again = restore(&home, &config, &path, &mut |_| {}).unwrap_err();
    assert!(matches!(again, BackupError::Exists { .. }), "{again}");
}

#[test]
fn a_damaged_file_is_refused_with_the_offset_and_changes_nothing() {
    let temporary = tempfile::tempdir().unwrap();
    let path = file(temporary.path());
    let whole = fs::read(&path).unwrap();
    let home = Home::at(temporary.path().join("home")).unwrap();
    let config = ClusterConfig::new("new".parse().unwrap(), 3);
    let refused = |bytes: &[u8], says: &str| {
        fs::write(&path, bytes).unwrap();
        let error = restore(&home, &config, &path, &mut |_| {}).unwrap_err().to_string();
        assert!(error.contains(says) && error.contains("backup"), "{error}");
        assert!(!home.path().exists(), "nothing was created");
    };
    for at in 0..whole.len() {
        let mut bytes = whole.clone();
        bytes[at] ^= 4;
        refused(&bytes, "offset");
    }
    refused(&whole[..whole.len() - 1], "ends here");
    refused(&whole[..10], "cut off after 10 bytes");
    refused(&[], "cut off after 0 bytes");
    refused(&[&whole[..], b"x"].concat(), "follows the end marker");
}
