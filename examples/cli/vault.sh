#!/bin/sh
# Keeps a server's key wrapped by Vault. `cargo xtask test vault` runs this in an empty directory,
# against a Vault server that it has started.

# cut-begin wrap
vault secrets enable transit
vault write -force transit/keys/kimberlite
vault write -force -field=ciphertext transit/datakey/wrapped/kimberlite > wrapped.keys

cat > unwrap-keys <<'END'
#!/bin/sh -e
for wrapped in $(cat "$(dirname "$0")/wrapped.keys"); do
    vault write -field=plaintext transit/decrypt/kimberlite ciphertext="$wrapped"
    echo
done
END
chmod +x unwrap-keys

cat >> kimberlite.toml <<'END'
[encryption]
key_command = ["./unwrap-keys"]
END
# cut-end
