internal import Glibc

/// A certificate in use, and the files that it came from.
package struct LoadedCertificate: Hashable, Sendable {
    package let files: CertificateFiles
    /// The value of `files.version` before the files were read, so that a change during the read is detected.
    package let changeStamp: [Int]
    package let certificate: TLSCertificate
}

extension LoadedCertificate {
    /// Nil if the certificate is unreadable. The key is not checked.
    package init?(_ files: CertificateFiles) {
        let version = files.changeStamp
        guard let certificate = TLSCertificate(file: files.certificate) else { return nil }
        self.init(files: files, changeStamp: version, certificate: certificate)
    }
}

extension CertificateFiles {
    /// Changes when either file is written or replaced, or a symbolic link on its path gets another target.
    package var changeStamp: [Int] {
        [certificate, key].flatMap { path -> [Int] in
            var file = stat()
            guard stat(path, &file) == 0 else { return [] }
            return [Int(truncatingIfNeeded: file.st_ino), file.st_size, file.st_ctim.tv_sec, file.st_ctim.tv_nsec]
        }
    }
}
