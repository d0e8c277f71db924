//! The sandbox image: a single static executable that sleeps for ever. It is generated here and
//! imported into the engine, so that it needs no registry.

use bollard::models::ImageInspect;
use bollard::query_parameters::{CreateImageOptionsBuilder, InspectImageOptions};
use futures::TryStreamExt as _;
use sha2::{Digest as _, Sha256};
use swarmr_runtime::{RuntimeError, SANDBOX_IMAGE, SANDBOX_PROGRAM};
use swarmr_spec::digest::Digest;

use crate::Client;
use crate::error::{Call, runtime_error};

/// Where the executable is mapped. Both numbers suit pages of up to 64 KiB.
const BASE_ADDRESS: u64 = 0x40_0000;
const ALIGNMENT: u64 = 0x1_0000;
const FILE_HEADER_BYTES: u16 = 64;
const PROGRAM_HEADER_BYTES: u16 = 56;
const PROGRAM_HEADERS: u16 = 2;

const EM_X86_64: u16 = 62;
const X86_64: [u8; 9] = [
    0xb8, 34, 0, 0, 0, // mov eax, 34 (pause)
    0x0f, 0x05, // syscall
    0xeb, 0xf7, // jmp to the start
];

const EM_AARCH64: u16 = 183;
/// AArch64 has no `pause`, so this polls no descriptors without a timeout.
const AARCH64: [u32; 7] = [
    0xd280_0000, // mov x0, #0
    0xd280_0001, // mov x1, #0
    0xd280_0002, // mov x2, #0
    0xd280_0003, // mov x3, #0
    0xd280_0928, // mov x8, #73 (ppoll)
    0xd400_0001, // svc #0
    0x17ff_fffa, // b to the start
];

/// Imports the image, unless the engine has it. Another image under its name is replaced.
pub(crate) async fn ensure_image(client: &Client) -> Result<(), RuntimeError> {
    let failed = |error| runtime_error(Call::Image, error);
    let present = client
        .bollard
        .inspect_image(SANDBOX_IMAGE, None::<InspectImageOptions>)
        .await;
    if present.is_ok_and(|image| is_genuine(&image)) {
        return Ok(());
    }
    let architecture = client.bollard.version().await.map_err(failed)?.arch;
    let archive = archive(&executable(&architecture.unwrap_or_default())?).map_err(|error| {
        RuntimeError::Refused(format!("cannot build the sandbox image: {error}"))
    })?;
    let (repository, tag) = SANDBOX_IMAGE.split_once(':').unwrap_or_default();
    let options = CreateImageOptionsBuilder::default()
        .from_src("-")
        .repo(repository)
        .tag(tag);
    let body = bollard::body_full(archive.into());
    let progress = client
        .bollard
        .create_image(Some(options.build()), Some(body), None);
    let imported = progress.try_for_each(|_progress| async { Ok(()) });
    imported.await.map_err(failed)
}

/// Returns whether the image has no files but the executable.
fn is_genuine(image: &ImageInspect) -> bool {
    let architecture = image.architecture.as_deref().unwrap_or_default();
    let expected = executable(architecture)
        .ok()
        .and_then(|it| archive(&it).ok());
    let layers = image.root_fs.as_ref().and_then(|it| it.layers.as_ref());
    expected.zip(layers).is_some_and(|(archive, layers)| {
        *layers == [Digest::from_bytes(Sha256::digest(archive).into()).to_string()]
    })
}

fn archive(executable: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut header = tar::Header::new_ustar();
    header.set_size(executable.len() as u64);
    header.set_mode(0o555);
    header.set_uid(0);
    header.set_gid(0);
    let mut archive = tar::Builder::new(Vec::new());
    archive.append_data(&mut header, SANDBOX_PROGRAM.trim_matches('/'), executable)?;
    archive.into_inner()
}

/// Builds a 64-bit little-endian ELF file for an architecture, named as the engine names it.
fn executable(architecture: &str) -> Result<Vec<u8>, RuntimeError> {
    let (machine, code) = match architecture {
        "amd64" => (EM_X86_64, X86_64.to_vec()),
        "arm64" => (EM_AARCH64, AARCH64.map(u32::to_le_bytes).concat()),
        _ => {
            return Err(RuntimeError::Refused(format!(
                "the task needs a sandbox container, which exists only for amd64 and arm64, but this node's \
                 architecture is {architecture}: keep the service off it with --constraint node.platform.arch"
            )));
        }
    };
    let code_offset = u64::from(FILE_HEADER_BYTES + PROGRAM_HEADERS * PROGRAM_HEADER_BYTES);
    let size = code_offset + code.len() as u64;
    let parts: [&[u8]; 17] = [
        b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0", // 64 bits, little-endian, version 1
        &2_u16.to_le_bytes(),                     // e_type: ET_EXEC
        &machine.to_le_bytes(),
        &1_u32.to_le_bytes(),                        // e_version
        &(BASE_ADDRESS + code_offset).to_le_bytes(), // e_entry
        &u64::from(FILE_HEADER_BYTES).to_le_bytes(), // e_phoff
        &0_u64.to_le_bytes(),                        // e_shoff: no sections
        &0_u32.to_le_bytes(),                        // e_flags
        &FILE_HEADER_BYTES.to_le_bytes(),
        &PROGRAM_HEADER_BYTES.to_le_bytes(),
        &PROGRAM_HEADERS.to_le_bytes(),
        &0_u16.to_le_bytes(), // e_shentsize
        &0_u16.to_le_bytes(), // e_shnum
        &0_u16.to_le_bytes(), // e_shstrndx
        // PT_LOAD: the whole file, readable and executable.
        &program_header(1, 0b101, BASE_ADDRESS, size),
        // PT_GNU_STACK: without it, the stack would be executable.
        &program_header(0x6474_e551, 0b110, 0, 0),
        &code,
    ];
    Ok(parts.concat())
}

fn program_header(kind: u32, permissions: u32, address: u64, size: u64) -> Vec<u8> {
    // p_offset, p_vaddr, p_paddr, p_filesz, p_memsz, p_align
    let numbers = [0, address, address, size, size, ALIGNMENT].map(u64::to_le_bytes);
    [
        &kind.to_le_bytes(),
        &permissions.to_le_bytes(),
        numbers.as_flattened(),
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entry_point_is_the_first_instruction() {
        for (architecture, machine, first) in [("amd64", 62, 0xb8), ("arm64", 183, 0x00)] {
            let file = executable(architecture).unwrap();
            let number = |at: usize| u64::from_le_bytes(file[at..at + 8].try_into().unwrap());
            let entry = number(24);
            let address = number(64 + 16);
            let size = number(64 + 32);
            assert_eq!((file[18], size), (machine, file.len() as u64));
            assert_eq!((entry - address, file[176]), (176, first));
        }
    }

    #[test]
    fn other_architectures_are_refused_by_name() {
        let error = executable("s390x").unwrap_err().to_string();
        assert!(error.contains("architecture is s390x"), "{error}");
    }
}
