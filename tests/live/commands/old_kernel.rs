//! The programs on a kernel that is too old. A seccomp filter removes the newer system calls.

use std::os::unix::process::CommandExt;
use std::process::Command;

use nix::errno::Errno;
use nix::libc::{self, BPF_ABS, BPF_JGE, BPF_JMP, BPF_LD, BPF_RET, BPF_W};

use crate::support::{CommandOutput, Home, decode_output};

/// Runs `command` as on Linux 5.0: all later system calls have higher numbers, and fail with
/// `error`.
#[expect(unsafe_code, reason = "runs code between fork and exec")]
fn run_without_new_calls(mut command: Command, error: Errno) -> CommandOutput {
    let step = |code: u32, k, jt| libc::sock_filter { code: code as u16, jt, jf: 0, k };
    let mut steps = [
        step(BPF_LD | BPF_W | BPF_ABS, std::mem::offset_of!(libc::seccomp_data, nr) as u32, 0),
        step(BPF_JMP | BPF_JGE, libc::SYS_pidfd_send_signal as u32, 1),
        step(BPF_RET, libc::SECCOMP_RET_ALLOW, 0),
        step(BPF_RET, libc::SECCOMP_RET_ERRNO | error as u32, 0),
    ];
    // SAFETY: the closure only makes system calls, and the program outlives the one that reads it.
    unsafe {
        command.pre_exec(move || {
            let program = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
            nix::sys::prctl::set_no_new_privs()?;
            Errno::result(libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER, &program))?;
            Ok(())
        });
    }
    decode_output(command.output().unwrap())
}

#[track_caller]
fn assert_names_the_minimum(ended: &CommandOutput) {
    let text = format!("{}{}", ended.out, ended.err);
    assert!(ended.code == 1 && text.contains("needs Linux 5.3 or later"), "{text}");
}

#[test]
fn commands_that_need_a_supervisor_name_the_minimum_and_start_nothing() {
    let home = Home::new();
    for arguments in ["cluster up", "cluster run -- true", "doctor"] {
        assert_names_the_minimum(&run_without_new_calls(home.command(arguments), Errno::ENOSYS));
    }
    let checks = home.json("doctor")["checks"].take();
    assert_eq!(checks.as_array().unwrap().last().unwrap()["finding"], "none", "{checks}");
    assert!(!home.path().join("default/supervisor.json").exists());
}

#[test]
fn the_supervisor_names_the_minimum_also_under_the_filter_of_an_old_container() {
    let home = Home::new();
    for error in [Errno::ENOSYS, Errno::EPERM] {
        let supervisor = home.prepare(Command::new(env!("CARGO_BIN_EXE_kvsupd")));
        assert_names_the_minimum(&run_without_new_calls(supervisor, error));
    }
}
