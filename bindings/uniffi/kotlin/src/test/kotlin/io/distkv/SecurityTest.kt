package io.distkv

import io.distkv.java.ConnectOptions
import io.distkv.java.NodeOptions
import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertFalse
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.assertThrows
import org.junit.jupiter.api.io.TempDir
import java.nio.file.Path

class SecurityTest {
    @Test
    fun `a secret admits only those who have it, and is never shown`(): Unit = runBlocking {
        val secret = "0123456789abcdef".repeat(2)
        val settings = mapOf("secret" to secret)
        val shown = mutableListOf<Any>()
        Node.start(partitions = 1, settings = settings).use { node ->
            Client.connect(node.address, settings = settings).use { db ->
                db.put("key", "value")
                shown.addAll(listOf(node, node.status(), db))
            }
            for (wrong in listOf(mapOf("secret" to secret.reversed()), emptyMap())) {
                shown += assertThrows<DistkvException.Unauthenticated> { Client.connect(node.address, settings = wrong) }
            }
            for (invalid in listOf("", secret.take(31)).map { mapOf("secret" to it) }) {
                shown += assertThrows<DistkvException.InvalidArgument> { Client.connect(node.address, settings = invalid) }
                shown += assertThrows<DistkvException.InvalidArgument> { Node.start(settings = invalid) }
            }
        }
        NodeOptions().settings(settings).let { shown.addAll(listOf(it, it.values)) }
        ConnectOptions().settings(settings).let { shown.addAll(listOf(it, it.values)) }
        shown += io.distkv.ffi.NodeOptions(settings = settings)
        shown += io.distkv.ffi.ClientOptions(1, settings)
        for (text in shown.map { if (it is Throwable) it.stackTraceToString() else "$it" }) {
            assertFalse("0123456789" in text || "9876543210" in text, text)
        }
    }

    @Test
    fun `peers chooses the address of a node`(): Unit = runBlocking {
        val peers = java.net.ServerSocket(0).use { "127.0.0.1:${it.localPort}" }
        val settings = mapOf("peers" to peers, "http_listen" to "127.0.0.1:0", "secret" to "0123456789abcdef".repeat(2))
        Node.start(settings = settings + ("in_memory" to "true") + ("ephemeral" to "true")).use {
            assertEquals(peers, it.address)
        }
    }

    @Test
    fun `a token allows what is granted until it is revoked`(@TempDir dir: Path): Unit = runBlocking {
        val cli = System.getProperty("distkv.cli")
        runProcess(dir, cli, "certs", "ca", "ca")
        runProcess(dir, cli, "certs", "node", "127.0.0.1", "--ca", "ca", "--out", "node")
        runProcess(dir, cli, "certs", "client", "root", "--ca", "ca", "--out", "root")
        Node.start(partitions = 1, settings = mapOf("tls_dir" to "$dir/node")).use { node ->
            Client.connect(node.address, settings = mapOf("tls_dir" to "$dir/root")).use { root ->
                root.addUser("ada")
                root.addRole("shop")
                root.grantRole("ada", "shop")
                root.grantPrefix("shop", "shop/", Permission.READ_WRITE)
                val settings = mapOf("tls_ca" to "$dir/ca/ca.crt", "token" to root.createToken("ada"))
                val (users, roles) = root.accessList()
                val grant = roles.single { it.name == "shop" }.grants.single()
                assertEquals("shop/", grant.prefix.decodeToString())
                assertEquals(Permission.READ_WRITE, grant.permission)

                Client.connect(node.address, settings = settings).use { ada ->
                    ada.put("shop/1", "tea")
                    assertEquals("tea", ada.get("shop/1")?.decodeToString())
                    assertThrows<DistkvException.PermissionDenied> { ada.get("other") }
                    assertThrows<DistkvException.PermissionDenied> { ada.addUser("eve") }
                    root.revokePrefix("shop", "shop/")
                    assertThrows<DistkvException.PermissionDenied> { ada.get("shop/1") }
                    root.revokeToken(users.single { it.name == "ada" }.tokens.single())
                    assertThrows<DistkvException.Unauthenticated> { ada.get("shop/1") }
                }
                root.revokeRole("ada", "shop")
                root.removeRole("shop")
                root.removeUser("ada")
                assertEquals(listOf("root"), root.accessList().users.map { it.name })
            }
        }
    }
}
