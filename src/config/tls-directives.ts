/** The directives of TLS (directives.ts has the others). Those that Redis has too keep its names and defaults. */
import { fixed, settable } from "./directive.ts";
import { choice, integer, type Kind, single, text, words, yesNo } from "./kinds.ts";

const USER_FIELDS = ["CN", "URI", "off"] as const;

/** Like choice(), but CONFIG GET prints capitals. */
function userField(): Kind<(typeof USER_FIELDS)[number]> {
  return single(
    USER_FIELDS.join(" | "),
    (given) => {
      const value = USER_FIELDS.find((field) => field.toLowerCase() === given.toLowerCase());
      if (value !== undefined) return { value };
      return { error: `argument(s) must be one of the following: ${USER_FIELDS.join(", ")}` };
    },
    String,
  );
}

export const TLS = {
  "tls-port": fixed("tls", integer({ min: 0, max: 65_535 }), {
    default: "0",
    help: "TCP port for clients with TLS, on the addresses of `bind`. 0: none. With `port 0` there is only TLS.",
  }),
  "tls-cert-file": settable("tls", text("path"), {
    default: "",
    help: "The server's certificate as PEM, followed by its intermediates.",
  }),
  "tls-key-file": settable("tls", text("path"), {
    default: "",
    help: "The key of that certificate, as PEM.",
  }),
  "tls-key-file-pass": settable("tls", text(), {
    default: "",
    isSecret: true,
    isShownByRedis: true,
    help: "Password of that key; empty: it is not encrypted.",
  }),
  "tls-client-cert-file": settable("tls", text("path"), {
    default: "",
    help: "The certificate that this server shows when it dials another. Empty: that of `tls-cert-file`.",
  }),
  "tls-client-key-file": settable("tls", text("path"), {
    default: "",
    help: "The key of `tls-client-cert-file`.",
  }),
  "tls-client-key-file-pass": settable("tls", text(), {
    default: "",
    isSecret: true,
    isShownByRedis: true,
    help: "Password of that key; empty: it is not encrypted.",
  }),
  "tls-ca-cert-file": settable("tls", text("path"), {
    default: "",
    help: "The CAs that sign the certificates of clients and nodes, as PEM. Those of the system never count.",
  }),
  "tls-ca-cert-dir": settable("tls", text("path"), {
    default: "",
    help: "Directory with more CAs: all of its PEM files.",
  }),
  "tls-auth-clients": settable("tls", choice("no", "yes", "optional"), {
    default: "yes",
    help: "Whether a client needs a certificate of these CAs. `optional`: it needs none, but one that it shows has to be valid.",
  }),
  "tls-auth-clients-user": settable("tls", userField(), {
    default: "off",
    help: "Log a client in as the user that its verified certificate names: by the common name, or by a URI among its alternative names.",
  }),
  "tls-protocols": settable("tls", words("list of versions"), {
    default: "",
    help: "TLSv1.2, TLSv1.3 or both. Empty: both. Older versions are never spoken.",
  }),
  "tls-ciphers": settable("tls", text(), {
    default: "",
    help: "Ciphers for TLS 1.2, as a list of OpenSSL. Empty: those of the runtime.",
  }),
  "tls-prefer-server-ciphers": settable("tls", yesNo(), {
    default: "no",
    help: "Choose the cipher by the order of `tls-ciphers`, not by the client's.",
  }),
  "tls-auto-reload-interval": settable("tls", integer({ min: 0, max: 2 ** 31 - 1 }), {
    default: "10",
    help: "Seconds between looks at whether the files of TLS have changed; 0: never. SIGHUP and CONFIG SET read them at once.",
  }),
  "sentinel-tls": fixed("tls", yesNo(), {
    default: "no",
    help: "Serve TLS on `sentinel-port`, as on `tls-port`. It then names the TLS ports of the nodes.",
  }),
  "http-tls": fixed("tls", yesNo(), {
    default: "no",
    help: "Serve HTTPS on `http-port`, with the certificate of `tls-cert-file`. Its clients are not asked for a certificate.",
  }),
};
